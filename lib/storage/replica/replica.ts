/**
 * The local replica: all records stored on this node. `mutate` reads a record, executes the write,
 * allocates its dot and submits the new row in one synchronous step, so that actor, epoch,
 * timestamp and record stay consistent (rule: actor lifetime).
 *
 * Uncommitted rows are held in an overlay. Later writes build on them, but readers wait for the
 * commit so that no client sees data that a crash could undo. If a commit fails, the overlay is
 * dropped and the epoch is renewed in the same tick.
 */
import { ownedCopy } from '../../base/bytes.ts';
import { andThen, type MaybePromise, noop, runWithCallbacks } from '../../base/maybe-promise.ts';
import type { AdmissionController } from '../../base/runtime/admission-controller.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import { runTimeSliced } from '../../base/runtime/time-slicing.ts';
import type { HybridClock, Timestamp } from '../../model/causal/hybrid-clock.ts';
import { overwriteTimestamp, peekExpiry, peekMaxTimestamp } from '../../model/causal/overwrite.ts';
import { plainSibling, putCoveringAll, type Record } from '../../model/causal/record.ts';
import { holdsCollection, withoutFlushed } from '../../model/causal/visibility.ts';
import type { VisibleValue } from '../../model/strings/update.ts';
import type { Store } from '../engine/store.ts';
import { ActorAllocator } from '../records/actor-allocator.ts';
import { statusAfterOverwrite } from '../records/cleanup-index.ts';
import {
  type CurrentRecord,
  type CurrentRow,
  type DotSource,
  LazyRecord,
} from '../records/current-record.ts';
import type { FlushTimestamps } from '../records/flush-timestamps.ts';
import { mergedRecordForReply, mergeIncoming, withBorrowedRecord } from '../records/incoming.ts';
import { storedCollectionKind } from '../records/meta-row.ts';
import type { RecordKey } from '../records/record-key.ts';
import { liveRecordStatus, type RecordStatus } from '../records/record-state.ts';
import {
  encodeOverwriteRow,
  encodeRecordRow,
  epochOf,
  localActorIndex,
  readRecordStatus,
  recordStart,
  rowFromEncodedRecord,
} from '../records/stored-record.ts';
import type { CollectionDiscovery } from './collections/collection-discovery.ts';
import { CollectionPreloader } from './collections/collection-preloader.ts';
import { ElementTracker } from './collections/element-tracker.ts';
import { FlushManager } from './flush-manager.ts';
import {
  type DiskCapacity,
  hasSpaceFor,
  requireSpace,
  requireSpaceForResult,
  valueBytes,
} from './growth.ts';
import { PeerTimestamps } from './peer-timestamps.ts';
import { VectorPruneCandidates } from './prune-candidates.ts';
import { PrunedActors } from './pruned-actors.ts';
import type { PurgedKeyTimestamps } from './purged-key-timestamps.ts';
import { RecordMaintenance } from './record-maintenance.ts';
import { RecordStaging } from './record-staging.ts';
import { RecordWriter } from './record-writer.ts';
import type { PendingWrite } from './rows/overlay.ts';
import type { RecordObserver } from './rows/record-observer.ts';
import {
  nameCacheShare,
  nonEmpty,
  type RowOperationResult,
  RowStore,
  type RowStoreOptions,
} from './rows/row-store.ts';
import { VisibleValueReader } from './value-reader.ts';

export interface ReplicaOptions extends RowStoreOptions {
  readonly databases: number;
  readonly discovery: CollectionDiscovery;
  readonly background: Pick<AdmissionController, 'yieldTo' | 'slice'>;
}

export interface MutationResult<T> {
  /** The record to store, or undefined to leave the key unchanged. */
  readonly record?: Record;
  readonly result: T;
}

/** The arguments that `RowStore.change` passes to its callback. */
interface RowState {
  readonly row: Buffer | undefined;
  readonly pending: PendingWrite | undefined;
  readonly corrupt: Buffer | undefined;
}

export class Replica {
  readonly #system: System;
  readonly #space: DiskCapacity;
  readonly #flushes: FlushManager;
  readonly #observer: RecordObserver | undefined;
  readonly background: ReplicaOptions['background'];
  readonly actors: ActorAllocator;
  /** Shared with the hint store, which stores its rows the same way. */
  readonly rows: RowStore;
  readonly dotSource: DotSource;
  readonly peerTimestamps: PeerTimestamps;
  readonly pruneCandidates: VectorPruneCandidates;
  readonly prunedActors: PrunedActors;
  readonly valueReader: VisibleValueReader;
  readonly elements: ElementTracker;
  readonly preloader: CollectionPreloader;
  /** Background changes to records, such as expiry and purging. */
  readonly maintenance: RecordMaintenance;
  /** Multi-key access for transactions. */
  readonly staging: RecordStaging;
  readonly #writer: RecordWriter;

  constructor(store: Store, system: System, clock: HybridClock, options: ReplicaOptions) {
    const { databases, observer, slotCounts } = options;
    this.#system = system;
    this.#space = store.space;
    this.background = options.background;
    this.actors = new ActorAllocator(system.random);
    this.pruneCandidates = new VectorPruneCandidates(system.clock);
    this.prunedActors = new PrunedActors(system.clock);
    this.#observer = observer;
    this.rows = new RowStore(store, options);
    this.dotSource = { actors: this.actors, clock };
    this.peerTimestamps = new PeerTimestamps(system, clock);
    const newest = (): Timestamp => this.peerTimestamps.newest;
    this.#flushes = new FlushManager(store, system, clock, {
      onFlush: () => this.elements.onFlush(),
      databases,
      newest,
      observer,
      slotCounts,
    });
    this.valueReader = new VisibleValueReader(system.clock, (db) => this.flushed.of(db));
    const flushed = (): FlushTimestamps => this.flushed;
    this.elements = new ElementTracker(store, system.random, {
      maxBytes: options.cacheBytes * (1 / 2 - nameCacheShare),
      flushed,
      pendingElementsOf: (meta) => this.rows.pendingElementsOf(meta),
      mayHoldElements: (meta) => this.rows.mayHoldElements(meta),
      onCorruption: () => this.actors.renew(),
      runInSlices: (steps) => runTimeSliced(steps, system),
      onLargeLoad: (reading) => options.background.yieldTo(reading),
      peek: (meta) => this.rows.peek(meta),
    });
    const { collections } = this.elements;
    this.rows.onElementCommitted = (element) => collections.elementCommitted(element);
    this.preloader = new CollectionPreloader(this.rows, collections);
    options.discovery.onLarge = (meta) => this.preloader.request(meta);
    options.discovery.onChunk = (meta) => this.elements.markStagedChunks(meta);
    options.discovery.onLeftover = (meta) => this.elements.markCleared(meta);
    const { actors, pruneCandidates } = this;
    const deps = { system, clock, actors, pruneCandidates, observer, flushed };
    this.#writer = new RecordWriter(deps, this.elements);
    this.maintenance = new RecordMaintenance(this.rows, this.#writer, {
      system,
      prunedActors: this.prunedActors,
      flushed,
    });
    const { peerTimestamps } = this;
    const flushesCommitted = (): MaybePromise<void> => this.#flushes.committed();
    const stagingDeps = {
      space: store.space,
      system,
      peerTimestamps,
      prunedActors: this.prunedActors,
      flushed,
      flushesCommitted,
    };
    this.staging = new RecordStaging(this.rows, this.#writer, this.elements, stagingDeps);
  }

  /** The current flush timestamp of each database. */
  get flushed(): FlushTimestamps {
    return this.#flushes.current;
  }

  get cacheBytes(): number {
    return this.rows.cacheBytes;
  }

  /** Returns the value that GET would return, waiting for it to commit if necessary. */
  readVisible(recordKey: RecordKey): MaybePromise<VisibleValue | undefined> {
    return this.rows.read(recordKey, (row) => {
      return row && this.valueReader.visibleIn(recordKey.db, row);
    });
  }

  /**
   * Returns a copy of the record without flushed siblings, waiting for it to commit if necessary.
   */
  readRecord(recordKey: RecordKey): MaybePromise<Record> {
    return this.inspect(recordKey, (stored) => stored.copy());
  }

  /**
   * Calls `inspect` with the latest row, which is valid only during the call. Returns the result
   * once that row is committed.
   */
  inspect<T>(recordKey: RecordKey, inspect: (stored: LazyRecord) => T): MaybePromise<T> {
    return this.rows.read(recordKey, (row) =>
      inspect(new LazyRecord(row, this.flushed.of(recordKey.db))),
    );
  }

  /** Loads the cached records with these `hash32` values into the CPU cache. */
  prefetch(hashes: Uint32Array): void {
    this.rows.prefetch(hashes);
  }

  /** Like `prefetch`, but takes objects with record keys. */
  prefetchOf(items: readonly { readonly recordKey: RecordKey }[]): void {
    const hashes = new Uint32Array(items.length);
    for (let at = 0; at < items.length; at += 1) hashes[at] = items[at]?.recordKey.memoryHash ?? 0;
    this.rows.prefetch(hashes);
  }

  /**
   * Returns the latest committed row if it is in memory, as a view valid for this tick. Returns an
   * empty buffer if the key is absent, or undefined if the caller must use `inspect`. Never waits
   * for an in-flight write.
   */
  peek(recordKey: RecordKey): Buffer | undefined {
    return this.rows.peek(recordKey);
  }

  /** Like `peek`, but takes a client key and checks only the record cache. */
  cached(hash32: number, db: number, key: Buffer): Buffer | undefined {
    return this.rows.cached(hash32, db, key);
  }

  /** Decodes a committed row, which may be empty. */
  decodeRow(recordKey: RecordKey, row: Buffer): LazyRecord {
    return new LazyRecord(row.length === 0 ? undefined : row, this.flushed.of(recordKey.db));
  }

  /**
   * Performs a read-modify-write of one key. `execute` runs exactly once, possibly asynchronously,
   * and its record is submitted in the same tick. The result is returned once both the old and new
   * rows are committed. With `overwrite`, a corrupt record is treated as absent so that it can be
   * replaced.
   */
  mutate<T>(
    recordKey: RecordKey,
    execute: (current: CurrentRecord) => MutationResult<T>,
    access: 'change' | 'overwrite' = 'change',
  ): MaybePromise<T> {
    const change = (
      row: Buffer | undefined,
      pending: PendingWrite | undefined,
      current = this.#writer.current(recordKey, row),
    ): RowOperationResult<T> => {
      const { record, result } = execute(current);
      if (record === undefined) return { pending, result };
      return { pending: this.#replace(recordKey, row, current, record), result };
    };
    return this.rows.change(recordKey, access, (row, pending, corrupt) => {
      if (corrupt !== undefined)
        return this.#overwriteCorrupt(recordKey, (all) => change(row, pending, all));
      if (row === undefined || storedCollectionKind(row) === 0) return change(row, pending);
      if (this.elements.collections.findSummarized(recordKey)) return change(row, pending);
      // The key stays locked while the collection loads, so this row remains current.
      const rowCopy = ownedCopy(row);
      return andThen(this.#withCollection(recordKey, rowCopy), () => change(rowCopy, pending));
    });
  }

  /**
   * Returns the mutation unchanged, or throws `full` if it adds a large amount of data that does
   * not fit on disk.
   */
  ifFits<T extends MutationResult<unknown>>(current: CurrentRecord, mutation: T): T {
    const bytes = mutation.record === undefined ? 0 : valueBytes(mutation.record);
    if (hasSpaceFor(this.#space, bytes)) return mutation;
    requireSpaceForResult(this.#space, bytes - valueBytes(current.record));
    return mutation;
  }

  /**
   * Overwrites a corrupt record. It may have been a collection, so the write must supersede any
   * elements to keep them from reappearing.
   */
  #overwriteCorrupt<T>(
    recordKey: RecordKey,
    change: (current: CurrentRow) => RowOperationResult<T>,
  ): MaybePromise<RowOperationResult<T>> {
    const { collections } = this.elements;
    return andThen(this.#withCollection(recordKey, undefined), () => {
      const current = this.#writer.current(recordKey, undefined);
      current.elements = collections.find(recordKey, undefined)?.seen ?? current.elements;
      collections.invalidate(recordKey);
      this.elements.markCleared(recordKey);
      return change(current);
    });
  }

  #replace(
    recordKey: RecordKey,
    row: Buffer | undefined,
    current: CurrentRow,
    record: Record,
  ): PendingWrite {
    const { collections } = this.elements;
    const deletesCollection =
      row !== undefined && storedCollectionKind(row) !== 0 && !holdsCollection(record);
    const corruptRows = deletesCollection ? collections.corruptRowsOf(recordKey) : [];
    const pending = this.#writer.replace(this.rows, recordKey, row, current, record);
    if (pending.hasFailed) collections.invalidate(recordKey);
    // Delete the collection's corrupt element rows too, so that those elements can be written
    // again.
    for (const corruptRow of corruptRows)
      runWithCallbacks(() => this.maintenance.dropCorrupt(corruptRow), noop, noop);
    return pending;
  }

  #withCollection(recordKey: RecordKey, row: Buffer | undefined): MaybePromise<void> {
    if (!this.elements.collections.needsLoad(recordKey, row)) return undefined;
    return andThen(this.elements.collections.load(recordKey, row), () =>
      this.#withCollection(recordKey, row),
    );
  }

  /**
   * Fast path for an unconditional SET: replaces all siblings, usually without decoding them.
   * `value` may be borrowed. Returns undefined if the row is not in memory, the key is a collection
   * or the value has already expired; use `mutate` then.
   */
  overwrite(recordKey: RecordKey, value: VisibleValue): PendingWrite | undefined {
    const found = this.#hasExpired(value.expireAtMs)
      ? undefined
      : this.rows.peekForUpdate(recordKey);
    if (found === undefined) return undefined;
    const existing = nonEmpty(found);
    if (existing !== undefined && storedCollectionKind(existing) !== 0) return undefined;
    const status = statusAfterOverwrite(
      existing && readRecordStatus(existing),
      liveRecordStatus(value.expireAtMs),
    );
    const row =
      this.#encodeOverwriteFast(recordKey, existing, value, status) ??
      this.#encodeOverwrite(recordKey, existing, value, status);
    return this.#writer.store(this.rows, recordKey, existing, row, status);
  }

  /**
   * Builds the new row directly from the old row's bytes. Returns undefined if the record must be
   * decoded.
   */
  #encodeOverwriteFast(
    recordKey: RecordKey,
    existing: Buffer | undefined,
    { bytes, expireAtMs }: VisibleValue,
    status: RecordStatus,
  ): Buffer | undefined {
    const { actors } = this;
    const { clock } = this.dotSource;
    const writer = existing === undefined ? -1 : localActorIndex(existing, clock.last);
    if (existing === undefined || writer < 0 || epochOf(existing) !== actors.epoch)
      return undefined;
    const timestamp = clock.tick(this.#system.clock.wallMs());
    const write = { actorIndex: writer, timestamp, expireAtMs, bytes };
    return encodeOverwriteRow(
      recordKey.storageKey,
      existing,
      write,
      status,
      this.#system.hashes.crc32,
    );
  }

  #encodeOverwrite(
    recordKey: RecordKey,
    existing: Buffer | undefined,
    { bytes, expireAtMs }: VisibleValue,
    status: RecordStatus,
  ): Buffer {
    const current = this.#writer.current(recordKey, existing);
    const dot = current.issue(current.vv);
    const record = putCoveringAll(current, plainSibling(dot, bytes, expireAtMs));
    this.pruneCandidates.consider(recordKey, record.vv);
    const { state, dueAtMs } = status;
    const stored = { state, dueAtMs, localActors: current.localActors, record };
    return encodeRecordRow(recordKey.storageKey, stored, this.#system.hashes.crc32);
  }

  /**
   * Merges a peer's record into the local one and returns the result, without flushed siblings,
   * once it is committed. With `overwrite`, a corrupt local record is treated as absent.
   *
   * `incoming` is borrowed for the call. The result shares its values if both have the same
   * siblings; otherwise the values are copies owned by the caller.
   */
  merge(
    recordKey: RecordKey,
    incoming: Record,
    access: 'change' | 'overwrite' = 'overwrite',
  ): MaybePromise<Record> {
    return this.#mergeRemote(recordKey, incoming, access, false);
  }

  /**
   * Like `merge`, for a copy that no local operation depends on. Fails with `full` if it adds more
   * data than the disk has space for.
   */
  mergeIfFits(
    recordKey: RecordKey,
    incoming: Record,
    access: 'change' | 'overwrite' = 'overwrite',
  ): MaybePromise<Record> {
    return this.#mergeRemote(
      recordKey,
      incoming,
      access,
      !hasSpaceFor(this.#space, valueBytes(incoming)),
    );
  }

  #mergeRemote(
    recordKey: RecordKey,
    incoming: Record,
    access: 'change' | 'overwrite',
    checksSpace: boolean,
  ): MaybePromise<Record> {
    this.peerTimestamps.observe(incoming.vv);
    return withBorrowedRecord(incoming, (take) =>
      this.rows.change(recordKey, access, (row, pending, corrupt) => {
        const step = this.#merge(recordKey, { row, pending, corrupt }, take(), checksSpace);
        return andThen(this.#flushes.committed(), () => step);
      }),
    );
  }

  /**
   * Fast path for replication: a single-value record that supersedes the local one is stored
   * without decoding. `record` is encoded and may be borrowed. Returns undefined for any other
   * record, or if the local row is not in memory; use `merge` then.
   */
  applySuccessor(recordKey: RecordKey, record: Buffer): PendingWrite | undefined {
    if (!hasSpaceFor(this.#space, record.length)) return undefined;
    const found = this.prunedActors.has(recordKey) ? undefined : this.rows.peekForUpdate(recordKey);
    if (found === undefined) return undefined;
    const existing = nonEmpty(found);
    const timestamp = overwriteTimestamp(
      record,
      existing,
      existing === undefined ? 0 : recordStart(existing),
    );
    if (timestamp <= this.flushed.of(recordKey.db)) return undefined;
    const expireAtMs = peekExpiry(record);
    if (this.#hasExpired(expireAtMs)) return undefined;
    if (!this.peerTimestamps.observeNewest(peekMaxTimestamp(record))) return undefined;
    const status = statusAfterOverwrite(
      existing && readRecordStatus(existing),
      liveRecordStatus(expireAtMs),
    );
    const row = rowFromEncodedRecord(
      recordKey.storageKey,
      record,
      status,
      existing,
      this.#system.hashes.crc32,
    );
    return this.#writer.store(this.rows, recordKey, existing, row, status);
  }

  #merge(
    recordKey: RecordKey,
    { row, pending, corrupt }: RowState,
    incoming: Record,
    checksSpace: boolean,
  ): RowOperationResult<Record> {
    // Ignore a dead element that the sender has not cleaned up yet. It would only be removed again.
    const isNew = row === undefined && corrupt === undefined;
    if (isNew && this.elements.isCovered(recordKey, incoming.vv))
      return { pending, result: incoming };
    const current = this.#writer.current(recordKey, row);
    const unflushed = withoutFlushed(incoming, this.flushed.of(recordKey.db));
    const received = this.prunedActors.strip(recordKey, unflushed);
    const merged = mergeIncoming(current, received);
    const result = mergedRecordForReply(received, merged ?? current.record);
    if (merged !== undefined) {
      if (checksSpace) requireSpace(this.#space, valueBytes(merged) - valueBytes(current.record));
      const store = (): PendingWrite => this.#replace(recordKey, row, current, merged);
      return { pending: this.elements.asRemoteWrite(undefined, store), result };
    }
    if (corrupt === undefined) return { pending, result };
    return { pending: this.#writer.write(this.rows, recordKey, undefined, undefined), result };
  }

  /** Hides everything written to these databases so far, and resolves on commit. */
  flush(dbs: readonly number[], timestamp?: Timestamp): MaybePromise<void> {
    return this.#flushes.flush(dbs, timestamp);
  }

  /**
   * Applies a flush reported by a peer. It takes effect immediately, and the result resolves on
   * commit.
   */
  raiseFlush(db: number, timestamp: Timestamp): MaybePromise<void> {
    return this.#flushes.applyRemote(db, timestamp);
  }

  /** Like `raiseFlush`, but does not wait. Later writes commit with the flush or after it. */
  observeFlush(db: number, timestamp: Timestamp): void {
    if (timestamp <= this.flushed.of(db)) return;
    runWithCallbacks(() => this.raiseFlush(db, timestamp), noop, noop);
  }

  /** Installs the flush timestamps read from storage at startup. */
  restoreFlushed(timestamps: FlushTimestamps): void {
    this.#flushes.restore(timestamps);
  }

  /**
   * Drops all uncommitted changes after a failed commit, and renews the epoch so that their dots
   * are never reused.
   */
  rollBack(): void {
    this.rows.rollBack();
    this.elements.collections.invalidateAll();
    this.#flushes.rollBack();
    this.#observer?.invalidate();
    this.actors.renew();
  }

  /**
   * Clears the caches after storage is reopened, because failed writes and flushes may have been
   * persisted after all.
   */
  reopened(): void {
    this.rows.clearCache();
    this.elements.collections.invalidateAll();
    this.#flushes.reload();
  }

  /** Last write timestamps of purged keys. */
  get purgedKeys(): PurgedKeyTimestamps {
    return this.#writer.purgedKeys;
  }

  /** Calls `run` once no operation is waiting for a disk read. */
  onIdle(run: () => void): void {
    this.rows.onIdle(run);
  }

  #hasExpired(expireAtMs: number): boolean {
    return expireAtMs !== 0 && expireAtMs <= this.#system.clock.wallMs();
  }
}
