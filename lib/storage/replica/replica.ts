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
import { runTimeSliced, yieldToEventLoop } from '../../base/runtime/time-slicing.ts';
import type { HybridClock, Timestamp } from '../../model/causal/hybrid-clock.ts';
import type { Record } from '../../model/causal/record.ts';
import { withoutFlushed } from '../../model/causal/visibility.ts';
import type { VisibleValue } from '../../model/strings/update.ts';
import type { Store } from '../engine/store.ts';
import { ActorAllocator } from '../records/actor-allocator.ts';
import { type CurrentRow, type DotSource, LazyRecord } from '../records/current-record.ts';
import type { FlushTimestamps } from '../records/flush-timestamps.ts';
import { mergedRecordForReply, mergeIncoming, withBorrowedRecord } from '../records/incoming.ts';
import { storedCollectionKind } from '../records/meta-row.ts';
import type { RecordKey } from '../records/record-key.ts';
import { copyRecordKey } from '../records/record-key.ts';
import type { CollectionDiscovery } from './collections/collection-discovery.ts';
import { CollectionPreloader } from './collections/collection-preloader.ts';
import { ElementTracker } from './collections/element-tracker.ts';
import { FlushManager } from './flush-manager.ts';
import { type DiskCapacity, hasSpaceFor, requireSpace, valueBytes } from './growth.ts';
import type { IndexLimits } from './indexes/index-manager.ts';
import { KeyLists } from './indexes/key-lists.ts';
import { PeerTimestamps } from './peer-timestamps.ts';
import { VectorPruneCandidates } from './prune-candidates.ts';
import { PrunedActors } from './pruned-actors.ts';
import type { PurgedKeyTimestamps } from './purged-key-timestamps.ts';
import { RecordMaintenance } from './record-maintenance.ts';
import { RecordStaging } from './record-staging.ts';
import { RecordWriter, type WriteListener } from './record-writer.ts';
import type { PendingWrite } from './rows/overlay.ts';
import type { RecordObserver } from './rows/record-observer.ts';
import {
  nameCacheShare,
  type RowOperationResult,
  RowStore,
  type RowStoreOptions,
} from './rows/row-store.ts';
import { VisibleValueReader } from './value-reader.ts';

export interface ReplicaOptions extends RowStoreOptions {
  readonly databases: number;
  readonly indexLimits?: IndexLimits | undefined;
  readonly discovery: CollectionDiscovery;
  readonly background: Pick<AdmissionController, 'yieldTo' | 'slice'>;
  isOnlyDataHolder(): boolean;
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
  readonly #space: DiskCapacity;
  readonly #flushes: FlushManager;
  readonly #observer: RecordObserver | undefined;
  readonly background: ReplicaOptions['background'];
  readonly actors: ActorAllocator;
  /** Shared with the hint store, which stores its rows the same way. */
  readonly rows: RowStore;
  readonly dotSource: Pick<DotSource, 'clock' | 'wallClock'>;
  readonly peerTimestamps: PeerTimestamps;
  readonly pruneCandidates: VectorPruneCandidates;
  readonly prunedActors: PrunedActors;
  readonly valueReader: VisibleValueReader;
  readonly elements: ElementTracker;
  readonly keyLists: KeyLists;
  readonly preloader: CollectionPreloader;
  /** Background changes to records, such as expiry and purging. */
  readonly maintenance: RecordMaintenance;
  /** Multi-key access for transactions. */
  readonly staging: RecordStaging;
  readonly #writer: RecordWriter;

  constructor(store: Store, system: System, clock: HybridClock, options: ReplicaOptions) {
    const { databases, observer, slotCounts } = options;
    this.#space = store.space;
    this.background = options.background;
    this.actors = new ActorAllocator(system.random);
    this.pruneCandidates = new VectorPruneCandidates(system.clock);
    this.prunedActors = new PrunedActors(system.clock);
    this.#observer = observer;
    this.rows = new RowStore(store, options);
    this.dotSource = { clock, wallClock: system.clock };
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
      system,
      indexLimits: options.indexLimits,
      readRow: (element) => this.rows.readUnordered(element),
      yieldToOthers: () => yieldToEventLoop(system.timers),
      maxBytes: options.cacheBytes * (1 / 2 - nameCacheShare),
      flushed,
      pendingElementsOf: (meta) => this.rows.pendingElementsOf(meta),
      mayHoldElements: (meta) => this.rows.mayHoldElements(meta),
      onCorruption: () => this.actors.renew(),
      isOnlyDataHolder: options.isOnlyDataHolder,
      runInSlices: (steps) => runTimeSliced(steps, system),
      onLargeLoad: (reading) => options.background.yieldTo(reading),
      peek: (meta) => this.rows.peek(meta),
    });
    const { collections } = this.elements;
    this.rows.onElementCommitted = (element) => collections.elementCommitted(element);
    this.preloader = new CollectionPreloader(this.rows, collections, system.timers);
    options.discovery.onLarge = (meta) => this.preloader.request(meta);
    this.elements.onLarge = (meta) => {
      const copy = copyRecordKey(meta);
      this.preloader.requestAfterArrival(copy, () => this.elements.arrivalsOf(copy));
    };
    // Defer the load: this callback runs during a write, and an immediate load would miss its rows.
    collections.indexes.onLongJournal = (meta) => {
      const copy = copyRecordKey(meta);
      system.timers.soon(() => this.preloader.request(copy));
    };
    options.discovery.onChunk = (meta) => this.elements.markStagedChunks(meta);
    options.discovery.onLeftover = (meta) => this.elements.markCleared(meta);
    const { actors, pruneCandidates } = this;
    options.discovery.onRow = (recordKey, row) => pruneCandidates.consider(recordKey, row);
    this.keyLists = new KeyLists(store, this.rows, system.hashes.crc32);
    const { keyLists } = this;
    const deps = { system, clock, actors, pruneCandidates, observer, keyLists, flushed };
    this.#writer = new RecordWriter(deps, this.elements);
    this.maintenance = new RecordMaintenance(this.rows, this.#writer, {
      system,
      prunedActors: this.prunedActors,
      flushed,
    });
    const { peerTimestamps } = this;
    const flushesCommitted = (): MaybePromise<void> => this.#flushes.committed();
    const stagingDeps = {
      ...deps,
      dropCorrupt: (recordKey: RecordKey) => this.maintenance.dropCorrupt(recordKey),
      space: store.space,
      peerTimestamps,
      prunedActors: this.prunedActors,
      flushesCommitted,
    };
    this.staging = new RecordStaging(this.rows, this.#writer, this.elements, stagingDeps);
  }

  /** Must finish before the first write. */
  async start(): Promise<void> {
    await this.elements.collections.indexes.start();
    await this.keyLists.start();
  }

  /** Call after the last write, before storage is closed. */
  async stop(): Promise<void> {
    this.preloader.stop();
    await Promise.all([this.elements.collections.indexes.stop(), this.keyLists.stop()]);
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
    this.elements.collections.warm(hashes);
  }

  /** Like `prefetch`, but takes objects with record keys. */
  prefetchOf(items: readonly { readonly recordKey: RecordKey }[]): void {
    const hashes = new Uint32Array(items.length);
    for (let at = 0; at < items.length; at += 1) hashes[at] = items[at]?.recordKey.memoryHash ?? 0;
    this.rows.prefetch(hashes);
    this.elements.collections.warm(hashes);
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
    execute: (current: CurrentRow) => MutationResult<T>,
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
      // The key stays locked while the collection loads, so this row remains current.
      const rowCopy = ownedCopy(row);
      return andThen(this.#withCollection(recordKey, rowCopy), () => change(rowCopy, pending));
    });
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
    const pending = this.staging.writeOne(this.staging.encode(recordKey, row, current, record));
    if (pending.hasFailed) this.elements.collections.invalidate(recordKey);
    return pending;
  }

  #withCollection(recordKey: RecordKey, row: Buffer | undefined): MaybePromise<void> {
    if (!this.elements.collections.needsLoad(recordKey, row)) return undefined;
    return andThen(this.elements.collections.load(recordKey, row), () =>
      this.#withCollection(recordKey, row),
    );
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
    this.assumeLoss();
  }

  /** Call when rows may be missing from the disk. Earlier comparisons with peers then prove nothing. */
  assumeLoss(): void {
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

  onWrite(listener: WriteListener): void {
    this.#writer.listeners.push(listener);
  }

  /** See `RecordWriter.onFieldExpiry`. */
  onFieldExpiry(listener: (atMs: number) => void): void {
    this.#writer.onFieldExpiry = listener;
  }

  /** Last write timestamps of purged keys. */
  get purgedKeys(): PurgedKeyTimestamps {
    return this.#writer.purgedKeys;
  }
}
