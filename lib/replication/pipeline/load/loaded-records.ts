/**
 * The records on which a batch executes. They are valid for the current tick.
 *
 * Once one transaction misses a key, the later ones in the batch cannot produce valid results. They
 * still run, on top of its speculative changes, to discover the keys that they will need after it
 * commits. Twenty workers that each want the next job in a queue thus request twenty different jobs.
 */

import type { RingView } from '../../../cluster/leadership/ring-view.ts';
import type { Timestamp } from '../../../model/causal/hybrid-clock.ts';
import { mergeRecords } from '../../../model/causal/record.ts';
import { haveSameWinner, withoutFlushed } from '../../../model/causal/visibility.ts';
import type { RecordKey } from '../../../storage/records/record-key.ts';
import type { RecordStore, ReplicaStore } from '../../../storage/replica/record-store.ts';
import type { Replica } from '../../../storage/replica/replica.ts';
import type { OpenStagedRecord, StagedRecord } from '../../../storage/replica/staged-record.ts';
import type { QuorumRecord } from '../../reads/digest-reads.ts';
import type { RecordSource } from '../../transactions/transaction-backend.ts';
import type { TransactionView } from '../../transactions/transaction-view.ts';
import type { Batch } from '../requests/batch.ts';
import type { LockTable } from '../../locks/lock-table.ts';
import { keyLockId } from '../../locks/lock-table.ts';
import type { WriteRequest } from '../requests/write-request.ts';

export interface LoadedRecordsDeps {
  readonly locks: LockTable;
  readonly records: ReplicaStore;
  readonly replica: Replica;
  readonly ring: Pick<RingView, 'isOwner'>;
}

const noRecords: StagedRecord[] = [];

export class LoadedRecords implements RecordSource {
  readonly batch: Batch;
  readonly store: RecordStore;
  readonly nowMs: number;
  /** The records of the batch's keys before any request has executed. */
  opened: StagedRecord[] = noRecords;
  readonly #deps: LoadedRecordsDeps;
  readonly #known: ReadonlyMap<string, QuorumRecord> | undefined;
  readonly #openLoaded: OpenStagedRecord | undefined;
  #keyIds: Set<string> | undefined;
  #speculativeViews: TransactionView[] | undefined;

  /** `known` holds the quorum's records by key id, except where the local one was confirmed. */
  constructor(
    deps: LoadedRecordsDeps,
    batch: Batch,
    store: RecordStore,
    nowMs: number,
    known?: ReadonlyMap<string, QuorumRecord>,
    openLoaded?: OpenStagedRecord,
  ) {
    this.#deps = deps;
    this.batch = batch;
    this.store = store;
    this.nowMs = nowMs;
    this.#known = known;
    this.#openLoaded = openLoaded;
  }

  /** True if the request's records are exactly those of the local replica. */
  areLocal({ recordKeys }: WriteRequest): boolean {
    if (this.store !== this.#deps.records || this.batch.hintTarget !== undefined) return false;
    const { ordered } = this.batch;
    if (ordered?.hasRows && recordKeys.some((key) => ordered.rowOf(key))) return false;
    if (this.#known !== undefined)
      for (const { id } of recordKeys) if (this.#known.has(id)) return false;
    return true;
  }

  /**
   * True if the key cannot be opened until the batch commits, because its cached collection lacks
   * the batch's earlier writes.
   */
  awaitsCommit(recordKey: RecordKey): boolean {
    const { ordered } = this.batch;
    if (!ordered?.hasRows || recordKey.isElement) return false;
    const changed = ordered.collectionOf(recordKey);
    return (
      changed !== undefined && changed !== this.#deps.replica.elements.collections.peek(recordKey)
    );
  }

  get isSpeculative(): boolean {
    return this.#speculativeViews !== undefined;
  }

  /** Opens the batch's keys, and returns false if any of them must be loaded first. */
  openAll(): boolean {
    this.opened = this.#openEach(this.batch.localKeys);
    return this.opened.length === this.batch.localKeys.length;
  }

  /** Returns the current records of a request's keys. */
  recordsFor({ recordKeys }: WriteRequest): StagedRecord[] {
    if (this.batch.requests.length === 1) return this.opened;
    return this.isSpeculative ? [] : this.#openEach(recordKeys);
  }

  open(recordKey: RecordKey, flushedBy?: Timestamp): StagedRecord | undefined {
    // An element's key was opened first, so the run is speculative already.
    if (this.isSpeculative) return recordKey.isElement ? this.#openAny(recordKey) : undefined;
    if (recordKey.isElement) return this.#openLocal(recordKey, flushedBy);
    return this.#mayOpen(recordKey) ? this.#openMerged(recordKey, flushedBy) : undefined;
  }

  guess(recordKey: RecordKey): StagedRecord {
    return this.#openAny(recordKey) ?? this.#deps.records.openSpeculative(recordKey, this.nowMs);
  }

  isRemote(slot: number): boolean {
    return !this.#deps.ring.isOwner(slot);
  }

  isLeased(recordKey: RecordKey): boolean {
    const { lease, requests } = this.batch;
    return requests.length === 1 && lease?.grantorOf(recordKey) !== undefined;
  }

  /** Leaves the changes of a speculative run visible until `discardSpeculative`. */
  keepSpeculative(view: TransactionView): void {
    this.#speculativeViews ??= [];
    this.#speculativeViews.unshift(view);
  }

  discardSpeculative(): void {
    if (this.#speculativeViews !== undefined)
      for (const view of this.#speculativeViews) view.revert(0);
  }

  #openEach(recordKeys: readonly RecordKey[]): StagedRecord[] {
    let opened: StagedRecord[] | undefined;
    for (const recordKey of recordKeys) {
      const staged = recordKey.isElement ? undefined : this.#openMerged(recordKey);
      if (staged === undefined) continue;
      if (opened === undefined) opened = [staged];
      else opened.push(staged);
    }
    return opened ?? [];
  }

  /** A ring must have locked and loaded the key. A single node may use any uncontended key. */
  #mayOpen(recordKey: RecordKey): boolean {
    const { first, owner, localKeys } = this.batch;
    if (first.isSingleNode) {
      const holder: object | undefined = this.#deps.locks.holderOf(keyLockId(recordKey.hash32));
      return holder === undefined || holder === owner;
    }
    this.#keyIds ??= new Set(localKeys.map(({ id }) => id));
    return this.#keyIds.has(recordKey.id);
  }

  #openMerged(recordKey: RecordKey, flushedBy = 0): StagedRecord | undefined {
    const staged = this.#openLocal(recordKey, flushedBy);
    const known = this.#known?.get(recordKey.id);
    if (staged === undefined || known === undefined) return staged;
    const { flushed, prunedActors } = this.#deps.replica;
    // An earlier transaction in the same tick may have flushed the database.
    const flushTimestamp = Math.max(flushedBy, flushed.of(recordKey.db));
    const remote = withoutFlushed(prunedActors.strip(recordKey, known.record), flushTimestamp);
    const merged = mergeRecords(staged.record, remote);
    const isReplicated = known.isReplicated && haveSameWinner(merged, known.record);
    // An earlier write of an ordered batch is replicated by the batch's proposal. A write-back would
    // store it even if the proposal loses (rule: only committed records).
    const { ordered } = this.batch;
    const isProposed = ordered?.hasRows === true && ordered.rowOf(recordKey) !== undefined;
    staged.applyQuorumRead(merged, isReplicated || isProposed);
    return staged;
  }

  #openLocal(recordKey: RecordKey, flushedBy?: Timestamp): StagedRecord | undefined {
    const { ordered } = this.batch;
    if (ordered?.hasRows) {
      if (this.awaitsCommit(recordKey)) return undefined;
      const row = ordered.rowOf(recordKey);
      if (row) return this.#deps.replica.staging.openRow(recordKey, row, this.nowMs, flushedBy);
    }
    return this.#openLoaded === undefined
      ? this.store.open(recordKey, this.nowMs, flushedBy)
      : this.#openLoaded(recordKey, flushedBy);
  }

  /** Returns a record as earlier speculative runs left it, or else the local copy. */
  #openAny(recordKey: RecordKey): StagedRecord | undefined {
    for (const view of this.#speculativeViews ?? []) {
      const staged = view.opened(recordKey);
      if (staged !== undefined) return staged;
    }
    return this.#openLocal(recordKey);
  }
}
