/**
 * Reads and replaces the latest row of a key, checking the uncommitted overlay, the cache and
 * storage. Operations on a key are serialized, and each accesses the row within one tick.
 *
 * An operation on a large row waits for the previous version to commit. Otherwise a hundred small
 * updates would queue a hundred copies of the row and delay all other writes.
 */

import { copyUnlessLarge, emptyBytes, maxBorrowedBytes } from '../../../base/bytes.ts';
import { heartbeatMinItems } from '../../../base/heartbeat-thresholds.ts';
import type { Hash64 } from '../../../base/keyed-hash.ts';
import {
  andThen,
  Deferred,
  isPromise,
  type MaybePromise,
  noop,
} from '../../../base/maybe-promise.ts';
import type { CounterChange, StoreChange } from '../../engine/batch-row.ts';
import type { StorageEntry } from '../../engine/storage.ts';
import type { Store } from '../../engine/store.ts';
import { parentRecordKey, type RecordKey } from '../../records/record-key.ts';
import { ElementNameCache } from './element-name-cache.ts';
import type { KeyBloomFilter } from './key-filter.ts';
import { KeyQueue } from './key-queue.ts';
import { PendingWrite, PendingWriteOverlay } from './overlay.ts';
import { PackedNameLists } from './packed-name-lists.ts';
import { RecordCache } from './record-cache.ts';
import type { RecordObserver } from './record-observer.ts';
import { RowBatch, type RowSink } from './row-batch.ts';
import { loadRow, type RowAccess, readRowSync } from './row-reads.ts';
import { clusterDatabase, type SlotCounts } from './slot-counts.ts';

/**
 * Receives a key's row as a view valid for this tick. `pending` is set if the row is uncommitted.
 * `corrupt` holds a corrupt row that is being treated as absent, and is empty if the engine could
 * not read it.
 */
export type RowCallback<T> = (
  row: Buffer | undefined,
  pending: PendingWrite | undefined,
  corrupt: Buffer | undefined,
) => T;

/** An operation's result, and the write that must commit before the result is returned. */
export interface RowOperationResult<T> {
  readonly pending: PendingWrite | undefined;
  readonly result: T;
}

export interface RowStoreOptions {
  readonly filter: KeyBloomFilter;
  readonly cacheBytes: number;
  readonly observer?: RecordObserver | undefined;
  /** Set if the node emulates Redis Cluster. */
  readonly slotCounts?: SlotCounts | undefined;
}

/**
 * Returns a key's latest row, committed or not. Returns an empty buffer if the key is absent, or
 * undefined if the row is not in memory.
 */
export type FindRow = (recordKey: RecordKey) => Buffer | undefined;

/**
 * Memory for the element name cache, as a fraction of the record cache size and in addition to it.
 */
export const nameCacheShare: number = 1 / 16;

export class RowStore implements RowSink<PendingWrite> {
  readonly elementNames: ElementNameCache;
  readonly #store: Store;
  readonly #cacheBytes: number;
  /** The cache of the newest rows; the overlay knows which of them are not committed yet. */
  #cache: RecordCache;
  readonly #queue = new KeyQueue();
  readonly #overlay = new PendingWriteOverlay();
  readonly #filter: KeyBloomFilter;
  readonly #observer: RecordObserver | undefined;
  readonly #slotCounts: SlotCounts | undefined;
  /** Called when the newest row of an element is committed. */
  onElementCommitted: (element: RecordKey) => void = noop;
  /** Called for each row of a large batch, so that the node can keep sending heartbeats. */
  heartbeat: () => void = noop;

  constructor(store: Store, { filter, cacheBytes, observer, slotCounts }: RowStoreOptions) {
    this.#store = store;
    this.#filter = filter;
    this.#observer = observer;
    this.#slotCounts = slotCounts;
    this.#cacheBytes = cacheBytes;
    this.#cache = new RecordCache(cacheBytes);
    const packed = new PackedNameLists(() => this.#cache);
    this.elementNames = new ElementNameCache(cacheBytes * nameCacheShare, packed);
  }

  get cacheBytes(): number {
    return this.#cache.bytes;
  }

  /** True if the Bloom filter should be rebuilt by a recount scan. */
  get filterNeedsRebuild(): boolean {
    return this.#filter.needsRebuild(this.#store.records);
  }

  /** Resolves once all changes started so far are committed and synced. */
  settled(): MaybePromise<void> {
    return andThen(this.#queue.settled(), () => this.#store.sync());
  }

  /** Loads the cached rows with these hashes into the CPU cache. */
  prefetch(hashes: Uint32Array): void {
    this.#cache.prefetch(hashes);
  }

  /**
   * Returns the latest committed row if it is in memory, as a view valid for this tick. Returns an
   * empty buffer if the key is absent, or undefined if the caller must use `read`, for example
   * because the key is locked. Never waits for an in-flight write.
   */
  peek(recordKey: RecordKey): Buffer | undefined {
    if (!this.#queue.idle && this.#queue.isLocked(recordKey.id)) return undefined;
    if (!this.#overlay.isEmpty && this.#overlay.get(recordKey) !== undefined) {
      return this.#store.recent(recordKey.storageKey);
    }
    const cached = this.#cache.get(recordKey.memoryHash, recordKey.storageKey);
    return cached ?? (this.#filter.mayHold(recordKey) ? undefined : emptyBytes);
  }

  /**
   * Returns all committed element rows of a collection from memory, in storage order. Returns
   * undefined unless the collection is small and all its names and rows are cached.
   */
  peekElements(meta: RecordKey): readonly StorageEntry[] | undefined {
    const recordKeys = this.elementNames.recordKeysOf(meta);
    const found: StorageEntry[] = [];
    for (const recordKey of recordKeys ?? []) {
      const value = this.peek(recordKey);
      if (value === undefined) return undefined;
      if (value.length > 0) found.push({ key: recordKey.storageKey, value });
    }
    return recordKeys && found;
  }

  /**
   * Looks up a committed row by client key in the record cache only. Returns undefined on a miss,
   * or if an operation on the key may be pending.
   */
  cached(hash32: number, db: number, key: Buffer): Buffer | undefined {
    if (!this.#queue.idle) return undefined;
    if (!this.#overlay.isEmpty && this.#overlay.hasHash(hash32)) return undefined;
    return this.#cache.getByClientKey(hash32, db, key);
  }

  /**
   * Returns the latest row, committed or not, for an update in this tick. Returns an empty buffer
   * if the key is absent. Returns undefined if the row is not in memory or operations are queued;
   * use `change` then.
   */
  readonly peekForUpdate: FindRow = (recordKey) =>
    this.#queue.idle ? this.#inMemory(recordKey) : undefined;

  /**
   * Returns a `peekForUpdate` for a batch of `count` keys, which reads a few rows from disk. Among many
   * new keys, some are false positives of the Bloom filter, and would send all down the slow path.
   */
  peekerForBatch(
    count: number,
    onRead: (recordKey: RecordKey, row: Buffer) => void = noop,
  ): FindRow {
    if (count < keysPerSyncRead || !this.#queue.idle) return this.peekForUpdate;
    let keys = 0;
    let reads = 0;
    return (recordKey) => {
      keys += 1;
      const cached = this.peekForUpdate(recordKey);
      if (cached !== undefined) return cached;
      reads += 1;
      if (reads * keysPerSyncRead > Math.min(count, keys + keysCreditedInAdvance)) return undefined;
      this.heartbeat();
      const row = readRowSync(this.#store, recordKey);
      if (row !== undefined) onRead(recordKey, row);
      return row;
    };
  }

  /** Returns the row that `read` would inspect now, committed or not, if it is in memory. */
  peekLatest(recordKey: RecordKey): Buffer | undefined {
    const isLocked = !this.#queue.idle && this.#queue.isLocked(recordKey.id);
    return isLocked ? undefined : this.#inMemory(recordKey);
  }

  #inMemory(recordKey: RecordKey): Buffer | undefined {
    const row =
      this.#cache.get(recordKey.memoryHash, recordKey.storageKey) ??
      (this.#overlay.isEmpty ? undefined : this.#overlay.get(recordKey)?.row);
    return row ?? (this.#mayBeStored(recordKey) ? undefined : emptyBytes);
  }

  /**
   * Checks the Bloom filter for both an element and its collection, which reduces false positives
   * in bulk loads.
   */
  #mayBeStored(recordKey: RecordKey): boolean {
    if (recordKey.isNew || !this.#filter.mayHold(recordKey)) return false;
    return !recordKey.isElement || this.#filter.mayHoldElements(recordKey);
  }

  /** True if no earlier operation has locked the key. */
  #isFree(recordKey: RecordKey): boolean {
    return this.#queue.idle || !this.#queue.isLocked(recordKey.id);
  }

  /** True if an operation on this key would have to wait for a large row to commit. */
  isBusy(recordKey: RecordKey): boolean {
    return isLarge(this.pendingOf(recordKey));
  }

  /**
   * Returns an unlocked key's latest row from memory. Element rows are read from disk synchronously
   * if needed.
   */
  readonly find: FindRow = (recordKey) => {
    if (!this.#isFree(recordKey)) return undefined;
    return (
      this.#inMemory(recordKey) ??
      (recordKey.isElement ? readRowSync(this.#store, recordKey) : undefined)
    );
  };

  /** True if the key has no row and no pending operation. Reads the disk if the filter is unsure. */
  isAbsent(recordKey: RecordKey): boolean {
    if (!this.#isFree(recordKey) || this.pendingOf(recordKey) !== undefined) return false;
    return (this.#inMemory(recordKey) ?? readRowSync(this.#store, recordKey))?.length === 0;
  }

  /** Returns a copy of a recent row, bypassing the per-key queue. See `readRowSync`. */
  readUnordered(recordKey: RecordKey): Buffer | undefined {
    const row = this.#inMemory(recordKey);
    return row === undefined ? readRowSync(this.#store, recordKey) : copyUnlessLarge(row);
  }

  /**
   * Runs `body` in a single tick once these keys are unlocked and their rows are in memory. `find`
   * also serves elements and any other key that is in memory. `isReady` must return false if `body`
   * will wait, because the keys must then be locked; otherwise its result is not awaited.
   */
  withKeys<T>(
    recordKeys: readonly RecordKey[],
    body: (find: FindRow) => T,
    { isReady = () => true }: { readonly isReady?: (find: FindRow) => boolean } = {},
  ): MaybePromise<T> {
    const { find } = this;
    const known: FindRow = (recordKey) =>
      this.#isFree(recordKey) && !this.isBusy(recordKey) ? this.#inMemory(recordKey) : undefined;
    const areKnown = (): boolean => recordKeys.every((key) => known(key) !== undefined);
    if ((areKnown() || (this.#cacheFewMissing(recordKeys) && areKnown())) && isReady(known))
      return body(find);
    // Lock keys in sorted order so that transactions cannot deadlock.
    const unique = new Map(recordKeys.map((recordKey) => [recordKey.id, recordKey]));
    const sorted = [...unique.values()].sort((a, b) => (a.id < b.id ? -1 : 1));
    const run = (locked: ReadonlyMap<string, Buffer>): T =>
      body((recordKey) => {
        const copy = locked.get(recordKey.id);
        return copy === undefined ? find(recordKey) : (this.#inMemory(recordKey) ?? copy);
      });
    return this.#lockAll(sorted, new Map(), run);
  }

  /** Caches the rows that are not in memory. Returns false if there are more than a few. */
  #cacheFewMissing(recordKeys: readonly RecordKey[]): boolean {
    if (recordKeys.length < keysPerSyncRead) return false;
    const peek = this.peekerForBatch(recordKeys.length, (key, row) => this.cacheStored(key, row));
    return recordKeys.every((recordKey) => peek(recordKey) !== undefined);
  }

  /** Locks the keys one at a time and saves a copy of each row. */
  #lockAll<T>(
    recordKeys: readonly RecordKey[],
    locked: Map<string, Buffer>,
    body: (locked: ReadonlyMap<string, Buffer>) => T,
  ): MaybePromise<T> {
    const recordKey = recordKeys[locked.size];
    if (recordKey === undefined) return body(locked);
    // If the callback returns a promise, the key stays locked until it settles, and its value
    // becomes the result.
    const take = (row: Buffer | undefined): MaybePromise<T> => {
      if (locked.size >= heartbeatMinItems) this.heartbeat();
      locked.set(recordKey.id, row === undefined ? emptyBytes : copyUnlessLarge(row));
      const next = (): MaybePromise<T> => this.#lockAll(recordKeys, locked, body);
      // Cached keys recurse synchronously, so unwind the stack periodically.
      return locked.size % maxDepth === 0 ? Promise.resolve().then(next) : next();
    };
    return this.#use(recordKey, 'read', take) as MaybePromise<T>;
  }

  /** True if there are no uncommitted rows. */
  get isCommitted(): boolean {
    return this.#overlay.isEmpty;
  }

  /** Returns the uncommitted element rows of a collection. */
  pendingElementsOf(meta: RecordKey): readonly PendingWrite[] {
    return this.#overlay.elementsOf(meta);
  }

  /** Returns false only if the key definitely has no stored elements. */
  mayHoldElements(meta: RecordKey): boolean {
    return this.#filter.mayHoldElements(meta) && this.elementNames.countOf(meta) !== 0;
  }

  /** Returns the key's latest uncommitted write, if any. */
  pendingOf(recordKey: RecordKey): PendingWrite | undefined {
    return this.#overlay.isEmpty ? undefined : this.#overlay.get(recordKey);
  }

  /** Calls `inspect` with the latest row, and returns its result once that row is committed. */
  read<T>(
    recordKey: RecordKey,
    inspect: (row: Buffer | undefined) => T,
    access: 'read' | 'read-ignoring-corrupt' = 'read',
  ): MaybePromise<T> {
    let waitFor: PendingWrite | undefined;
    const seen = this.#use(recordKey, access, (row, pending) => {
      waitFor = pending;
      return inspect(row);
    });
    if (!isPromise(seen) && waitFor === undefined) return seen;
    return andThen(seen, (value) => {
      if (waitFor === undefined) return value;
      // If the commit fails, read again: the row never existed.
      return waitFor
        .afterCommit(value)
        .then(undefined, () => this.read(recordKey, inspect, access));
    });
  }

  /**
   * Runs `execute` exactly once with the latest row, as soon as the key is free. Returns its result
   * after the write that it refers to has committed.
   */
  change<T>(
    recordKey: RecordKey,
    access: 'change' | 'overwrite',
    execute: RowCallback<MaybePromise<RowOperationResult<T>>>,
  ): MaybePromise<T> {
    return andThen(
      this.#use(recordKey, access, execute) as MaybePromise<RowOperationResult<T>>,
      resultOf,
    );
  }

  #use<T>(recordKey: RecordKey, access: RowAccess, use: RowCallback<T>): MaybePromise<T> {
    if (!this.#queue.idle) {
      return this.#queue.run(recordKey.id, () => this.#fetch(recordKey, access, use));
    }
    const fetched = this.#fetch(recordKey, access, use);
    return isPromise(fetched) ? this.#queue.run(recordKey.id, () => fetched) : fetched;
  }

  /**
   * Submits `row` (empty for a delete) and its related changes in one batch, invalidating any view
   * of the previous row. `isNew` means that the key had no row. `change` is the hash delta for the
   * observer.
   */
  write(
    recordKey: RecordKey,
    row: Buffer,
    isNew: boolean,
    changes: readonly StoreChange[],
    counters: readonly CounterChange[],
    change: Hash64 = noChange,
  ): PendingWrite {
    const pending = this.#createPending(recordKey, row, change, counters);
    if (isNew) this.#registerNew(recordKey, row);
    this.#store.writeFor(pending, changes, counters);
    if (!pending.hasFailed) this.#publish(pending);
    return pending;
  }

  readonly #createPending = (
    recordKey: RecordKey,
    row: Buffer,
    change: Hash64,
    counters: readonly CounterChange[],
  ): PendingWrite =>
    new PendingWrite(recordKey, row, change, this.#committedWith(recordKey, counters));

  newBatch(): RowBatch {
    return new RowBatch(this.#createPending);
  }

  /** Like `write`, but commits the rows of several keys atomically. */
  writeAll({ pendings, additions, changes, counters }: RowBatch): MaybePromise<void> {
    if (pendings.length === 0) return undefined;
    const heartbeat = pendings.length < heartbeatMinItems ? noop : this.heartbeat;
    for (const { recordKey, row } of additions) {
      heartbeat();
      this.#registerNew(recordKey, row);
    }
    const done = new Deferred<void>();
    done.expect(undefined);
    const failed = (error: unknown): void => {
      for (const pending of pendings) pending.reject(error);
      done.reject(error);
    };
    const settled = (): void => {
      for (const pending of pendings) {
        heartbeat();
        pending.resolve();
      }
      done.confirm();
    };
    this.#store.writeFor({ resolve: settled, reject: failed }, changes, counters);
    // Update the cache last, because it may overwrite the previous rows that the store has just
    // read.
    for (const pending of done.pending ? pendings : []) {
      heartbeat();
      this.#publish(pending);
    }
    return done;
  }

  /** See `Store.atomically`. */
  atomically<T>(write: () => T): T {
    return this.#store.atomically(write);
  }

  /**
   * Adds a new key or element to the Bloom filter and name cache before its first row is submitted.
   */
  #registerNew(recordKey: RecordKey, row: Buffer): void {
    if (recordKey.isElement) {
      if (!this.#filter.mayHoldElements(recordKey))
        this.elementNames.startEmpty(parentRecordKey(recordKey));
      this.elementNames.add(recordKey, row.length);
    }
    this.#addToFilter(recordKey);
  }

  #addToFilter(recordKey: RecordKey): void {
    if (recordKey.isElement) this.#filter.addElement(recordKey);
    else this.#filter.add(recordKey);
  }

  #publish(pending: PendingWrite): void {
    const { recordKey, row } = pending;
    this.#overlay.add(pending);
    this.#cache.put(recordKey.memoryHash, recordKey.storageKey, row);
    this.elementNames.pack();
  }

  /** Caches a row that was read from storage. It must be intact and still the latest one. */
  cacheStored({ memoryHash, storageKey }: RecordKey, row: Buffer): void {
    this.#cache.put(memoryHash, storageKey, row);
  }

  /** Drops all uncommitted rows after a failed commit. */
  rollBack(): void {
    this.elementNames.clear();
    for (const { recordKey } of this.#overlay.clear()) {
      this.#cache.remove(recordKey.memoryHash, recordKey.storageKey);
    }
  }

  /**
   * Evicts a row that is corrupt on disk. An intact cached copy would otherwise prevent its repair.
   */
  uncache({ memoryHash, storageKey }: RecordKey): void {
    this.#cache.remove(memoryHash, storageKey);
  }

  /** Empties the cache, because the storage may have changed. */
  clearCache(): void {
    this.#cache = new RecordCache(this.#cacheBytes);
    this.elementNames.clear();
  }

  readonly #committed = (pending: PendingWrite): void => {
    const { recordKey } = pending;
    this.#observer?.committed(recordKey, pending);
    if (this.#filter.isRecounting) this.#addToFilter(recordKey);
    this.#overlay.remove(pending);
    if (!recordKey.isElement || this.#overlay.get(recordKey) !== undefined) return;
    if (pending.row.length === 0) this.elementNames.remove(recordKey);
    this.onElementCommitted(recordKey);
  };

  #committedWith(
    recordKey: RecordKey,
    counters: readonly CounterChange[],
  ): (pending: PendingWrite) => void {
    const slotCounts = this.#slotCounts;
    if (slotCounts === undefined || counters.length === 0 || recordKey.db !== clusterDatabase) {
      return this.#committed;
    }
    return (pending) => {
      slotCounts.committed(recordKey, counters);
      this.#committed(pending);
    };
  }

  #fetch<T>(recordKey: RecordKey, access: RowAccess, use: RowCallback<T>): MaybePromise<T> {
    const pending = this.pendingOf(recordKey);
    if (pending !== undefined) {
      if (!isLarge(pending)) return use(nonEmpty(pending.row), pending, undefined);
      const again = (): MaybePromise<T> => this.#fetch(recordKey, access, use);
      return pending.afterCommit(undefined).then(again, again);
    }
    const cached = this.#cache.get(recordKey.memoryHash, recordKey.storageKey);
    if (cached !== undefined) return use(nonEmpty(cached), undefined, undefined);
    if (!this.#filter.mayHold(recordKey)) return use(undefined, undefined, undefined);
    return andThen(loadRow(this.#store, recordKey, access), (row) => {
      if (row === 'corrupt') {
        return use(undefined, undefined, this.#store.corruptRow(recordKey.storageKey));
      }
      if (row !== undefined || access === 'read' || access === 'read-ignoring-corrupt') {
        this.#cache.put(recordKey.memoryHash, recordKey.storageKey, row ?? emptyBytes);
      }
      return use(row, undefined, undefined);
    });
  }
}

/** Maximum number of keys locked recursively before the stack is unwound. */
const maxDepth = 100;
/** `peekerForBatch` blocks the node for at most one read per this many keys. */
const keysPerSyncRead = 32;
/** Limits the reads that are wasted on a batch whose rows are mostly on disk. */
const keysCreditedInAdvance = 1024;

const noChange: Hash64 = { low: 0, high: 0 };

function isLarge(pending: PendingWrite | undefined): boolean {
  return pending !== undefined && pending.row.length > maxBorrowedBytes;
}

function resultOf<T>({ pending, result }: RowOperationResult<T>): MaybePromise<T> {
  return pending === undefined ? result : pending.afterCommit(result);
}

/** The row, or undefined if it is empty. */
export function nonEmpty(row: Buffer): Buffer | undefined {
  return row.length === 0 ? undefined : row;
}
