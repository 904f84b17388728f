/**
 * The ballots of a batch, and its writes between their execution and their commit. These stay out of the
 * store until they are chosen (rule: only committed records), and the batch keeps its locks.
 * Cached collections are changed in place meanwhile, which only the lock holder can see.
 */

import { appendItem } from '../../../base/arrays.ts';
import { maxBorrowedBytes, pooledCopy } from '../../../base/bytes.ts';
import { storedCollectionKind } from '../../../storage/records/meta-row.ts';
import type { RecordKey } from '../../../storage/records/record-key.ts';
import { distinctSlots, topLevelKeyId } from '../../../storage/records/record-key.ts';
import type { StagedRow } from '../../../storage/replica/record-store.ts';
import type { LockRequest } from '../../locks/lock-table.ts';
import type { Claim } from '../../ordered/acceptor-core.ts';
import type { Batch } from '../requests/batch.ts';

/** Marks a collection whose cached copy lacks some uncommitted changes. */
const notCached = {};

const none: readonly never[] = [];

/** The claim stage, which locks a batch's slots against this node's other batches. */
export interface ClaimLocks {
  onLocked(state: OrderedState): void;
  unlock(state: OrderedState): void;
}

export class OrderedState implements Claim, LockRequest {
  readonly batch: Batch;
  layout = 0;
  slots: readonly number[];
  /** While the batch is being claimed, 0 marks a slot that needs an election. */
  ballots: readonly number[] = none;
  /** The slots of undeclared keys, which the claim stage has also locked for the batch. */
  addedSlots: readonly number[] = none;
  awaitedLocks = 0;
  isReleased = false;
  /** The slots for which the load has relied on this node being complete. */
  trustedSlots: number[] = [];
  readonly #claims: ClaimLocks;
  /** The size of all rows added so far. */
  bytes = 0;
  #rows: StagedRow[] = [];
  /** Replaces `#rows` once a second transaction needs them. In the order of the last writes. */
  #rowsById: Map<string, StagedRow> | undefined;
  /** The cached collections that hold changes, by key id. */
  #collections: Map<string, object> | undefined;

  constructor(batch: Batch, claims: ClaimLocks) {
    const { first, recordKeys } = batch;
    this.batch = batch;
    this.slots =
      recordKeys.length === 1 && first.slots.length === 1 ? first.slots : distinctSlots(recordKeys);
    this.#claims = claims;
  }

  get lockIds(): readonly number[] {
    return this.slots;
  }

  onLocked(): void {
    this.#claims.onLocked(this);
  }

  release(): void {
    this.isReleased = true;
    this.#claims.unlock(this);
  }

  get hasRows(): boolean {
    return this.#rows.length > 0;
  }

  /** The last row of each record. Its `previous` is a copy of the stored row. */
  get rows(): readonly StagedRow[] {
    return this.#rowsById === undefined ? this.#rows : [...this.#rowsById.values()];
  }

  add(rows: readonly StagedRow[]): void {
    const isFirst = !this.hasRows;
    for (let at = 0; at < rows.length; at += 1) {
      const staged = rows[at] as StagedRow;
      this.bytes += staged.row.length;
      if (isFirst) this.#rows = appendItem(this.#rows, retainPrevious(staged));
      else this.#put(this.#index(), staged);
    }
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
      this.#collections.set(id, recordKey.appliedTo ?? staged.appliedTo ?? notCached);
  }
}

function retainPrevious(staged: StagedRow): StagedRow {
  const { appliedTo, recordKey, previous, row, status } = staged;
  if (previous === undefined || previous.length > maxBorrowedBytes) return staged;
  const copy = pooledCopy(previous);
  return appliedTo === undefined
    ? { recordKey, previous: copy, row, status }
    : { recordKey, previous: copy, row, status, appliedTo };
}
