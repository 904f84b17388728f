/**
 * Loads collections into memory on first use. A cached collection tracks every write to its
 * elements, committed or not and from any source, until it is evicted (collection-cache.ts).
 */

import { ownedCopy } from '../../../base/bytes.ts';
import { StoreError } from '../../../base/errors.ts';
import { LinkedMap } from '../../../base/linked-map.ts';
import { type MaybePromise, noop, runWithCallbacks } from '../../../base/maybe-promise.ts';
import type { Timestamp } from '../../../model/causal/hybrid-clock.ts';
import { isChunkKey } from '../../engine/element-keys.ts';
import type { Store } from '../../engine/store.ts';
import { isChunkReferenced } from '../../records/base-snapshots.ts';
import type { FlushTimestamps } from '../../records/flush-timestamps.ts';
import { activeSnapshotsInRow, storedCollectionKind } from '../../records/meta-row.ts';
import { parentRecordKey, type RecordKey, topLevelKeyId } from '../../records/record-key.ts';
import { readRecordStatus, versionVectorIn } from '../../records/stored-record.ts';
import type { PendingWrite } from '../rows/overlay.ts';
import { Collection } from './collection.ts';
import { type CachedCollection, CollectionCache } from './collection-cache.ts';
import { CollectionLoader, type CollectionLoaderDeps } from './collection-loader.ts';
import { LoadBudget } from './load-budget.ts';
import { LoadRateLimiter } from './load-rate-limiter.ts';

export interface CollectionManagerOptions extends CollectionLoaderDeps {
  readonly maxBytes: number;
  flushed(): FlushTimestamps;
  /** Returns the uncommitted element rows of a collection. */
  pendingElementsOf(meta: RecordKey): readonly PendingWrite[];
  /** Returns false only if storage definitely has no elements for the key. */
  mayHoldElements(meta: RecordKey): boolean;
}

/** Lower bound of the limits on loads, which keeps them useful with a tiny cache. */
const minLoadBytes = 2 * 1024 * 1024;
/** Number of keys that are remembered as too large to prefetch. */
const maxAbandoned = 10_000;
/** Loading this many bytes costs about as much as loading one more row. */
const rowCostBytes = 1024;

export class CollectionManager {
  readonly #store: Store;
  readonly #options: CollectionManagerOptions;
  readonly #cache: CollectionCache;
  readonly #loadLimiter = new LoadRateLimiter();
  readonly #budget: LoadBudget;
  /** The sizes at which prefetches were abandoned, by key id. */
  readonly #abandoned = new LinkedMap<string, number>();
  /** Loads in progress, by key ID. */
  readonly #loaders = new Map<string, CollectionLoader>();

  constructor(store: Store, options: CollectionManagerOptions) {
    this.#store = store;
    this.#options = options;
    this.#cache = new CollectionCache(options.maxBytes);
    this.#budget = new LoadBudget(Math.max(options.maxBytes / 2, minLoadBytes));
  }

  get bytes(): number {
    return this.#cache.bytes;
  }

  /** True if less than half of the collection cache is in use. */
  get hasSpareCapacity(): boolean {
    return this.#cache.bytes < this.#options.maxBytes / 2;
  }

  /** How many elements of a key are in memory. */
  countOf(meta: RecordKey): number {
    const collection = this.#cache.get(meta)?.collection;
    return collection === undefined || collection.summary !== undefined ? 0 : collection.size;
  }

  /** Returns the corrupt rows found while loading the collection, or none if it is not cached. */
  corruptRowsOf(meta: RecordKey): readonly RecordKey[] {
    return this.#cache.get(meta)?.collection.corruptRows ?? [];
  }

  isLoading({ id }: RecordKey): boolean {
    return this.#loaders.has(id);
  }

  /** True if no collection is cached or loading. */
  get isIdle(): boolean {
    return this.#cache.count + this.#loaders.size === 0;
  }

  /** Returns the cached collection, if any, without marking it as recently used. */
  peek(meta: RecordKey): Collection | undefined {
    const collection = this.#cache.count === 0 ? undefined : this.#validEntry(meta)?.collection;
    return collection?.summary === undefined ? collection : undefined;
  }

  /**
   * Returns the collection if only its summary is cached, and marks it as used. `peek`, `find` and
   * `needsLoad` treat such a key as not cached.
   */
  findSummarized(meta: RecordKey): Collection | undefined {
    const entry = this.#cache.count === 0 ? undefined : this.#validEntry(meta);
    if (entry?.collection.summary === undefined) return undefined;
    entry.wasUsed = true;
    return entry.collection;
  }

  /**
   * Like `peek`, but marks the collection as used. If the key definitely has no elements, creates
   * an empty collection, which may evict others. `row` is the key's latest row.
   */
  find(meta: RecordKey, row: Buffer | undefined): Collection | undefined {
    const entry = this.#validEntry(meta);
    if (entry !== undefined && entry.collection.summary === undefined) {
      entry.wasUsed = true;
      return entry.collection;
    }
    const flushTimestamp = this.#options.flushed().of(meta.db);
    const mayHoldElements = this.#options.mayHoldElements(meta);
    const isString = row !== undefined && holdsString(row);
    if (mayHoldElements && !isString) return undefined;
    const collection = createEmptyCollection(meta, row, flushTimestamp);
    // A string may hide concurrently written elements. Skip caching in that case so that they can
    // be loaded later.
    if (!mayHoldElements) this.#cache.put(meta, collection);
    return collection;
  }

  /**
   * True if the key's elements must be loaded before a command can use it. Strings have no visible
   * elements and never need a load, which saves a disk search after startup, when any key might
   * have elements.
   */
  needsLoad(meta: RecordKey, row: Buffer | undefined): boolean {
    if (row !== undefined && holdsString(row)) return false;
    return this.peek(meta) === undefined && this.#options.mayHoldElements(meta);
  }

  /**
   * Loads a collection so that `find` returns it, unless the key is deleted in the meantime. `row`
   * is the key's latest row.
   */
  load(meta: RecordKey, row: Buffer | undefined): MaybePromise<void> {
    if (this.find(meta, row) !== undefined) return undefined;
    return this.#loadOnDemand(meta, row);
  }

  /** Loads elements hidden by a concurrently written string, which ordinary commands never load. */
  loadHidden(meta: RecordKey, row: Buffer | undefined): MaybePromise<void> {
    if (row === undefined || !holdsString(row) || this.peek(meta) !== undefined) return undefined;
    return this.#loadOnDemand(meta, row);
  }

  #loadOnDemand(meta: RecordKey, row: Buffer | undefined): MaybePromise<void> {
    const loader = this.#loaders.get(meta.id) ?? this.#startLoad(meta, row && ownedCopy(row));
    loader.maxBytes = Number.POSITIVE_INFINITY;
    return loader.done;
  }

  /** Loads a collection that no command waits for, if it fits into the free part of the budget. */
  preload(meta: RecordKey, row: Buffer | undefined): MaybePromise<void> {
    return this.#prefetch(meta, row, this.#options.maxBytes - this.#cache.bytes);
  }

  /** True if the last prefetch of this key exceeded its limit. */
  isTooLarge({ id }: RecordKey): boolean {
    return this.#abandoned.has(id);
  }

  #prefetch(meta: RecordKey, row: Buffer | undefined, availableBytes: number): MaybePromise<void> {
    if (this.find(meta, row) !== undefined) return undefined;
    const running = this.#loaders.get(meta.id);
    if (running !== undefined) return running.done;
    const maxBytes = Math.max(availableBytes, minLoadBytes);
    // Retry only if much more memory is available than last time.
    if (maxBytes < 1.5 * (this.#abandoned.get(meta.id) ?? 0)) return undefined;
    const loader = this.#startLoad(meta, row && ownedCopy(row));
    loader.maxBytes = maxBytes;
    return loader.done;
  }

  /**
   * Called after a point lookup of an element. May start loading its collection in the background.
   */
  loadInBackground(meta: RecordKey, row: Buffer | undefined): void {
    if (this.isLoading(meta)) return;
    // Loads in flight may already have claimed the free space.
    const hasSpareCapacity = this.hasSpareCapacity && !this.#budget.isContended;
    if (!hasSpareCapacity && !this.#loadLimiter.tryAdmit()) return;
    const ended = hasSpareCapacity ? noop : () => this.#loadLimiter.loaded(this.#costInRows(meta));
    runWithCallbacks(() => this.#prefetch(meta, row, this.#options.maxBytes), ended, ended);
  }

  /** The cost of the last load of a key. Large rows count as several. */
  #costInRows(meta: RecordKey): number {
    const bytes = this.#abandoned.get(meta.id) ?? this.#cache.get(meta)?.bytes ?? 0;
    return Math.max(this.countOf(meta), Math.floor(bytes / rowCostBytes));
  }

  /** See `CollectionCache.warm`. */
  warm(hashes: Uint32Array): void {
    this.#cache.warm(hashes);
  }

  /** See `CollectionCache.shrinkPinned`. */
  shrinkPinned(meta: RecordKey): void {
    this.#cache.shrinkPinned(meta);
  }

  /** Protects these collections from eviction until the returned function is called. */
  pin(metas: readonly RecordKey[]): () => void {
    return this.#cache.pin(metas);
  }

  /**
   * Applies an element write to the cache and to any running load. `row` is undefined if `previous`
   * was deleted.
   */
  elementChanged(recordKey: RecordKey, row: Buffer | undefined, previous?: Buffer): void {
    const meta = parentRecordKey(recordKey);
    const metaKeyBytes = meta.storageKey.length;
    if (this.#loaders.size > 0)
      this.#loaders.get(meta.id)?.elementChanged(recordKey, row, previous);
    const entry = this.#cache.get(meta);
    if (entry === undefined) return;
    const { collection } = entry;
    if (isChunkKey(recordKey.storageKey, metaKeyBytes)) {
      // A chunk that arrives after its snapshot took effect forces a reload. Local chunks are
      // always written first.
      const isReferenced = isChunkReferenced(
        collection.snapshots,
        recordKey.storageKey,
        metaKeyBytes,
      );
      if (isReferenced && !recordKey.isNew) collection.isStale = true;
      return;
    }
    if (recordKey.appliedTo !== collection && !collection.isNoChange(row, previous)) {
      if (collection.summary === undefined)
        collection.applyRow(recordKey.storageKey, metaKeyBytes, row);
      else collection.isStale = true;
    }
    recordKey.appliedTo = undefined;
    collection.lastUncommitted = recordKey;
    this.#cache.updateSize(entry);
  }

  /** Growth is checked against the budget here, because no transaction is half applied. */
  elementCommitted(recordKey: RecordKey): void {
    const collection = this.#cache.get(parentRecordKey(recordKey))?.collection;
    // Drop the reference, because the key would pin a pooled buffer shared with many others.
    if (collection?.lastUncommitted === recordKey) collection.lastUncommitted = undefined;
    this.#cache.trim();
  }

  /** Applies a new row for a key that is or was a collection. */
  metaChanged(meta: RecordKey, row: Buffer | undefined): void {
    const { id, db } = meta;
    this.#loaders.get(id)?.metaChanged(row);
    if (row === undefined || storedCollectionKind(row) === 0) this.#abandoned.delete(id);
    const entry = this.#cache.get(meta);
    if (entry === undefined) return;
    const { collection } = entry;
    const next =
      row === undefined
        ? collection.afterFlush(this.#options.flushed().of(db), true)
        : collection.applyMetaRow(row) && collection;
    if (!next) this.#cache.drop(meta);
    else {
      entry.collection = next;
      this.#cache.updateSize(entry);
    }
  }

  /** Evicts a collection after a write that was already applied in memory has been rejected. */
  invalidate(recordKey: RecordKey): void {
    this.invalidateLoad(recordKey);
    this.#cache.drop(recordKey.isElement ? parentRecordKey(recordKey) : recordKey);
  }

  /**
   * Invalidates only a running load. Used when a transaction rolls back the cached collection
   * itself.
   */
  invalidateLoad(recordKey: RecordKey): void {
    this.#loaders.get(topLevelKeyId(recordKey))?.invalidate();
  }

  /**
   * Drops all cached collections and invalidates running loads. Call when memory may no longer
   * match storage.
   */
  invalidateAll(): void {
    this.#cache.clear();
    for (const loader of this.#loaders.values()) loader.invalidate();
  }

  /**
   * Returns the key's cache entry after applying any new flush, or undefined if it is absent or
   * stale.
   */
  #validEntry(meta: RecordKey): CachedCollection | undefined {
    const entry = this.#cache.get(meta);
    if (entry === undefined || entry.collection.isStale) return undefined;
    const flushTimestamp = this.#options.flushed().of(meta.db);
    if (entry.collection.flushTimestamp === flushTimestamp) return entry;
    const emptied = entry.collection.afterFlush(flushTimestamp);
    if (emptied === undefined) return undefined;
    entry.collection = emptied;
    this.#cache.updateSize(entry);
    return entry;
  }

  #startLoad(meta: RecordKey, row: Buffer | undefined): CollectionLoader {
    const { id } = meta;
    const collection = createEmptyCollection(meta, row, this.#options.flushed().of(meta.db));
    const loader = new CollectionLoader(this.#store, this.#options, meta, collection, this.#budget);
    this.#loaders.set(id, loader);
    loader.read(this.#options.pendingElementsOf(meta)).then(
      (read) => {
        this.#loaders.delete(id);
        this.#recordAbandoned(id, loader.abandonedAtBytes);
        if (read !== undefined) {
          // Readers must still wait for the commit of an element that was added to the summary.
          read.lastUncommitted = this.#cache.get(meta)?.collection.lastUncommitted;
          this.#cache.put(meta, read);
        }
        loader.done.resolve();
      },
      (error: unknown) => {
        this.#loaders.delete(id);
        // An unreadable block cannot be attributed to a row, so only a full scan can count the
        // damage.
        const isCorrupt = error instanceof StoreError && error.code === 'corrupt';
        if (isCorrupt && this.#store.state === 'ok') this.#store.recount();
        loader.done.reject(error);
      },
    );
    return loader;
  }

  #recordAbandoned(id: string, bytes: number): void {
    if (bytes === 0) this.#abandoned.delete(id);
    else this.#abandoned.set(id, bytes);
    const { size, oldest } = this.#abandoned;
    if (size > maxAbandoned && oldest !== undefined) this.#abandoned.delete(oldest.key);
  }
}

/** Creates an empty collection from the key's metadata row. */
function createEmptyCollection(
  { hash32 }: RecordKey,
  row: Buffer | undefined,
  flushTimestamp: Timestamp,
): Collection {
  const vv = row && versionVectorIn(row);
  return new Collection(flushTimestamp, hash32, vv, row && activeSnapshotsInRow(row));
}

function holdsString(row: Buffer): boolean {
  return storedCollectionKind(row) === 0 && readRecordStatus(row).state !== 'deleted';
}
