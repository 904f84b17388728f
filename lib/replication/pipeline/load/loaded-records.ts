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
import type { WriteRequest } from '../requests/write-request.ts';

export interface LoadedRecordsDeps {
  readonly records: ReplicaStore;
  readonly replica: Replica;
  readonly ring: Pick<RingView, 'isOwner'>;
}

/** Where a load has found the records. */
export interface RecordOrigin {
  readonly batch: Batch;
  readonly store: RecordStore;
  /** False if `store` holds a working copy, or hides corrupt rows. */
  readonly isReplica: boolean;
  /** The quorum's records by key id, except where the local one was confirmed. */
  readonly known: ReadonlyMap<string, QuorumRecord> | undefined;
}

const noRecords: StagedRecord[] = [];

export class LoadedRecords implements RecordSource {
  readonly batch: Batch;
  readonly store: RecordStore;
  readonly nowMs: number;
  /** The records of the batch's keys before any request has executed. */
  opened: StagedRecord[] = noRecords;
  readonly #deps: LoadedRecordsDeps;
  readonly #isReplica: boolean;
  readonly #known: ReadonlyMap<string, QuorumRecord> | undefined;
  readonly #openLoaded: OpenStagedRecord | undefined;
  #keyIds: Set<string> | undefined;
  #speculativeViews: TransactionView[] | undefined;

  constructor(
    deps: LoadedRecordsDeps,
    origin: RecordOrigin,
    nowMs: number,
    openLoaded: OpenStagedRecord | undefined,
  ) {
    this.#deps = deps;
    this.batch = origin.batch;
    this.store = origin.store;
    this.nowMs = nowMs;
    this.#isReplica = origin.isReplica;
    this.#known = origin.known;
    this.#openLoaded = openLoaded;
  }

  /** True if the request's records are exactly those of the local replica. */
  areLocal({ recordKeys }: WriteRequest): boolean {
    if (!this.#isReplica) return false;
    for (const key of recordKeys)
      if (this.#known?.has(key.id) || this.isUncommitted(key)) return false;
    return true;
  }

  /**
   * True if the key cannot be opened until the batch commits, because its cached collection lacks
   * the batch's earlier writes.
   */
  awaitsCommit(_recordKey: RecordKey): boolean {
    return false;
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
    if (recordKey.isElement) return this.openLocal(recordKey, flushedBy);
    return this.#isLoaded(recordKey)
      ? this.#openMerged(recordKey, flushedBy)
      : this.openUndeclared(recordKey, flushedBy);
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

  /** True if an earlier request of the batch has written the key, but not to the store. */
  protected isUncommitted(_recordKey: RecordKey): boolean {
    return false;
  }

  /** Opens a key that the batch has neither locked nor loaded, if the commit mode allows that. */
  protected openUndeclared(
    _recordKey: RecordKey,
    _flushedBy: Timestamp | undefined,
  ): StagedRecord | undefined {
    return undefined;
  }

  #isLoaded(recordKey: RecordKey): boolean {
    this.#keyIds ??= new Set(this.batch.localKeys.map(({ id }) => id));
    return this.#keyIds.has(recordKey.id);
  }

  #openMerged(recordKey: RecordKey, flushedBy = 0): StagedRecord | undefined {
    const staged = this.openLocal(recordKey, flushedBy);
    const known = this.#known?.get(recordKey.id);
    if (staged === undefined || known === undefined) return staged;
    const { flushed, prunedActors } = this.#deps.replica;
    // An earlier transaction in the same tick may have flushed the database.
    const flushTimestamp = Math.max(flushedBy, flushed.of(recordKey.db));
    const remote = withoutFlushed(prunedActors.strip(recordKey, known.record), flushTimestamp);
    const merged = mergeRecords(staged.record, remote);
    const isReplicated = known.isReplicated && haveSameWinner(merged, known.record);
    // An uncommitted write is replicated by the batch's proposal. A write-back would store it even if
    // the proposal loses (rule: only committed records).
    staged.applyQuorumRead(merged, isReplicated || this.isUncommitted(recordKey));
    return staged;
  }

  protected openLocal(recordKey: RecordKey, flushedBy?: Timestamp): StagedRecord | undefined {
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
    return this.openLocal(recordKey);
  }
}
