/**
 * The writes of a batch between their execution and their ordered commit. They stay out of the
 * store until they are chosen (rule: only committed records), and the batch keeps its locks.
 * Cached collections are changed in place meanwhile, which only the lock holder can see.
 */

import { maxBorrowedBytes, pooledCopy } from '../../../base/bytes.ts';
import { storedCollectionKind } from '../../../storage/records/meta-row.ts';
import type { RecordKey } from '../../../storage/records/record-key.ts';
import { topLevelKeyId } from '../../../storage/records/record-key.ts';
import type { StagedRow } from '../../../storage/replica/record-store.ts';
import type { Claim } from '../../ordered/acceptor-core.ts';

/** Marks a collection whose cached copy lacks some uncommitted changes. */
const notCached = {};

export class OrderedState {
  readonly claim: Claim;
  /** True if the local replica has all data of the slots, so that the load needs no quorum. */
  readonly isComplete: boolean;
  /** The size of all rows added so far. */
  bytes = 0;
  #rows: readonly StagedRow[] = [];
  /** Replaces `#rows` once a second transaction needs them. In the order of the last writes. */
  #rowsById: Map<string, StagedRow> | undefined;
  /** The cached collections that hold changes, by key id. */
  #collections: Map<string, object> | undefined;

  constructor(claim: Claim, isComplete: boolean) {
    this.claim = claim;
    this.isComplete = isComplete;
  }

  get hasRows(): boolean {
    return this.#rows.length > 0;
  }

  /** The last row of each record. Its `previous` is a copy of the stored row. */
  get rows(): readonly StagedRow[] {
    return this.#rowsById === undefined ? this.#rows : [...this.#rowsById.values()];
  }

  add(rows: readonly StagedRow[]): void {
    for (const { row } of rows) this.bytes += row.length;
    if (!this.hasRows) this.#rows = rows.map(retainPrevious);
    else for (const staged of rows) this.#put(this.#index(), staged);
  }

  rowOf({ id }: RecordKey): Buffer | undefined {
    return this.#index().get(id)?.row;
  }

  collectionOf({ id }: RecordKey): object | undefined {
    this.#index();
    return this.#collections?.get(id);
  }

  #index(): Map<string, StagedRow> {
    if (this.#rowsById === undefined) {
      this.#rowsById = new Map();
      for (const staged of this.#rows) this.#put(this.#rowsById, staged);
    }
    return this.#rowsById;
  }

  #put(rows: Map<string, StagedRow>, staged: StagedRow): void {
    const { recordKey, row, status } = staged;
    const earlier = rows.get(recordKey.id);
    rows.delete(recordKey.id);
    rows.set(
      recordKey.id,
      earlier ? { recordKey, previous: earlier.previous, row, status } : retainPrevious(staged),
    );
    const isMeta =
      !recordKey.isElement &&
      [row, staged.previous].some((one) => one && storedCollectionKind(one) !== 0);
    if (!isMeta && !recordKey.isElement) return;
    this.#collections ??= new Map();
    const id = topLevelKeyId(recordKey);
    if (this.#collections.get(id) !== notCached)
      this.#collections.set(id, recordKey.appliedTo ?? notCached);
  }
}

function retainPrevious(staged: StagedRow): StagedRow {
  const { recordKey, previous, row, status } = staged;
  if (previous === undefined || previous.length > maxBorrowedBytes) return staged;
  return { recordKey, previous: pooledCopy(previous), row, status };
}
