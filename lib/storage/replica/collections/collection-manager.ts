/**
 * Loads collections into memory on first use. A cached collection tracks every write to its
 * elements, committed or not and from any source, until it is evicted (collection-cache.ts).
 */

import { ownedCopy } from '../../../base/bytes.ts';
import { notLoaded, StoreError } from '../../../base/errors.ts';
import { type MaybePromise, noop } from '../../../base/maybe-promise.ts';
import type { System } from '../../../base/runtime/interfaces.ts';
import { WeightedSemaphore } from '../../../base/runtime/weighted-semaphore.ts';
import { isChunkKey } from '../../engine/element-keys.ts';
import type { StorageEntry } from '../../engine/storage.ts';
import type { Store } from '../../engine/store.ts';
import { isChunkReferenced } from '../../records/base-snapshots.ts';
import type { FlushTimestamps } from '../../records/flush-timestamps.ts';
import {
  activePacksInRow,
  activeSnapshotsInRow,
  storedCollectionKind,
} from '../../records/meta-row.ts';
import { parentRecordKey, type RecordKey, topLevelKeyId } from '../../records/record-key.ts';
import { readRecordStatus, versionVectorIn } from '../../records/stored-record.ts';
import { defaultIndexLimits, type IndexLimits, IndexManager } from '../indexes/index-manager.ts';
import type { PendingWrite } from '../rows/overlay.ts';
import { Collection } from './collection.ts';
import { type CachedCollection, CollectionCache } from './collection-cache.ts';
import { CollectionLoader, type CollectionLoaderDeps } from './collection-loader.ts';
import { LoadRateLimiter } from './load-rate-limiter.ts';

export interface CollectionManagerOptions extends CollectionLoaderDeps {
  readonly system: System;
  readonly indexLimits?: IndexLimits | undefined;
  flushed(): FlushTimestamps;
  /** Returns the uncommitted element rows of a collection. */
  pendingElementsOf(meta: RecordKey): readonly PendingWrite[];
  /** Returns false only if storage definitely has no elements for the key. */
  mayHoldElements(meta: RecordKey): boolean;
}

/** The memory of a load: a small collection, and two pages of rows. Loads get half of the budget. */
const loadBytes = 256 * 1024;
const minConcurrentLoads = 8;
/** With a tiny cache, collections move to pages once they take this share of it. */
const maxSmallShare = 1 / 32;
/** Loading this many bytes costs about as much as loading one more row. */
const rowCostBytes = 1024;

export class CollectionManager {
  readonly indexes: IndexManager;
  /** Called when so many elements have been removed that the key's snapshot may be mostly dead. */
  onDraining: (meta: RecordKey) => void = noop;
  readonly #store: Store;
  readonly #options: CollectionManagerOptions;
  readonly #cache: CollectionCache;
  readonly #loadLimiter = new LoadRateLimiter();
  readonly #loadSlots: WeightedSemaphore;
  readonly #limits: IndexLimits;
  /** Loads in progress, by key ID. */
  readonly #loaders = new Map<string, CollectionLoader>();

  constructor(store: Store, options: CollectionManagerOptions) {
    this.#store = store;
    this.#options = options;
    const { maxBytes, readRow, system } = options;
    const maxSmallBytes = Math.min(defaultIndexLimits.maxSmallBytes, maxBytes * maxSmallShare);
    this.#limits = options.indexLimits ?? { ...defaultIndexLimits, maxSmallBytes };
    // Each of the two caches is entitled to half of the budget, and may use what the other leaves.
    const leftBy = ({ bytes }: { bytes: number }): number =>
      Math.max(maxBytes / 2, maxBytes - bytes);
    this.#cache = new CollectionCache({
      maxBytes: () => leftBy(this.indexes.cache),
      mayEvict: (collection) => this.#mayEvict(collection),
    });
    this.indexes = new IndexManager({
      store,
      system,
      readRow,
      limits: this.#limits,
      maxBytes: () => leftBy(this.#cache),
      cached: (meta) => this.peek(meta),
      isLoading: (meta) => this.isLoading(meta),
      onMaintained: () => this.#trim(),
    });
    this.#loadSlots = new WeightedSemaphore(Math.max(minConcurrentLoads, maxBytes / 2 / loadBytes));
  }

  get bytes(): number {
    return this.#cache.bytes + this.indexes.cache.bytes;
  }

  /** Returns the number of elements of a cached collection, or else 0. */
  countOf(meta: RecordKey): number {
    return this.#cache.get(meta)?.collection.size ?? 0;
  }

  /** Returns the corrupt rows found while loading the collection, or none if it is not cached. */
  corruptRowsOf(meta: RecordKey): readonly RecordKey[] {
    return this.#cache.get(meta)?.collection.corruptRows ?? [];
  }

  /** Like `corruptRowsOf`, for a caller that deletes those rows. */
  takeCorruptRows(meta: RecordKey): readonly RecordKey[] {
    const rows = this.corruptRowsOf(meta);
    const collection = rows.length === 0 ? undefined : this.#cache.get(meta)?.collection;
    if (collection !== undefined) collection.corruptRows = [];
    return rows;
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
    return this.#cache.count === 0 ? undefined : this.#validEntry(meta)?.collection;
  }

  /**
   * Like `peek`, but marks the collection as used. If the key definitely has no element rows,
   * creates the collection from its packs, which may evict others. `row` is the key's latest row.
   */
  find(meta: RecordKey, row: Buffer | undefined): Collection | undefined {
    const entry = this.#validEntry(meta);
    if (entry !== undefined) {
      entry.wasUsed = true;
      return entry.collection;
    }
    const mayHoldElements = this.#options.mayHoldElements(meta);
    const isString = row !== undefined && holdsString(row);
    if (mayHoldElements && !isString) return undefined;
    const collection = this.#createEmpty(meta, row);
    collection.unpack();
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

  /** Like `load`, for a caller that has all committed element rows. May leave it to a later `load`. */
  loadFrom(meta: RecordKey, row: Buffer, rows: readonly StorageEntry[]): void {
    if (!this.needsLoad(meta, row) || this.isLoading(meta)) return;
    if (this.indexes.directory.get(meta) !== undefined) return;
    if (this.#options.pendingElementsOf(meta).length > 0) return;
    const collection = this.#createEmpty(meta, row);
    const metaKeyBytes = meta.storageKey.length;
    const hasChunks = rows.some(({ key }) => isChunkKey(key, metaKeyBytes));
    if (hasChunks || collection.snapshots.length > 0) return;
    collection.unpack();
    for (const { key, value } of rows) collection.loadRow(key, metaKeyBytes, value);
    this.#attachPages(meta, collection);
    this.#cache.put(meta, collection);
  }

  /** Loads elements hidden by a concurrently written string, which ordinary commands never load. */
  loadHidden(meta: RecordKey, row: Buffer | undefined): MaybePromise<void> {
    if (row === undefined || !holdsString(row) || this.peek(meta) !== undefined) return undefined;
    return this.#loadOnDemand(meta, row);
  }

  #loadOnDemand(meta: RecordKey, row: Buffer | undefined): MaybePromise<void> {
    return (this.#loaders.get(meta.id) ?? this.#startLoad(meta, row && ownedCopy(row))).done;
  }

  /**
   * Called after a point lookup of an element. May start loading its collection in the background.
   */
  loadInBackground(meta: RecordKey, row: Buffer | undefined): void {
    if (this.isLoading(meta) || this.find(meta, row) !== undefined) return;
    // Loads in flight may already have claimed the free space.
    const isFree = this.bytes + this.#loaders.size * loadBytes < this.#options.maxBytes / 2;
    if (!isFree && !this.#loadLimiter.tryAdmit()) return;
    const loader = this.#startLoad(meta, row && ownedCopy(row));
    const cost = (): number =>
      Math.max(loader.rowsRead, Math.floor(loader.bytesRead / rowCostBytes));
    const ended = isFree ? noop : () => this.#loadLimiter.loaded(cost());
    loader.done.listen(ended, ended);
  }

  /** See `CollectionCache.warm`. */
  warm(hashes: Uint32Array): void {
    this.#cache.warm(hashes);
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
    if (recordKey.appliedTo === collection) collection.hasUnwrittenChanges = false;
    else if (!collection.isStale && !collection.isNoChange(row, previous)) {
      try {
        collection.applyRow(recordKey.storageKey, metaKeyBytes, row);
      } catch (error) {
        if (error !== notLoaded) throw error;
        collection.isStale = true;
      }
    }
    recordKey.appliedTo = undefined;
    collection.lastUncommitted = recordKey;
    this.#onChanged(meta, entry);
  }

  #onChanged(meta: RecordKey, entry: CachedCollection): void {
    if (entry.collection.needsAttaching) this.#attachPages(meta, entry.collection);
    this.#cache.updateSize(entry);
  }

  #attachPages(meta: RecordKey, owner: Collection): void {
    owner.forEachPaged((kind, elements) => this.indexes.attach({ meta, kind, elements, owner }));
  }

  #mayEvict(collection: Collection): boolean {
    let mayEvict = true;
    collection.forEachPaged((_, elements) => {
      mayEvict &&= this.indexes.mayEvict(elements, collection);
    });
    return mayEvict;
  }

  #trim(): void {
    this.#cache.trim();
    this.indexes.cache.trim();
  }

  /** Growth is checked against the budget here, because no transaction is half applied. */
  elementCommitted(recordKey: RecordKey): void {
    const collection = this.#cache.get(parentRecordKey(recordKey))?.collection;
    // Drop the reference, because the key would pin a pooled buffer shared with many others.
    if (collection?.lastUncommitted === recordKey) collection.lastUncommitted = undefined;
    if (collection !== undefined) this.indexes.afterCommit(collection);
    this.#trim();
  }

  /** Updates the cached collection and any running load after the key's row has changed. */
  metaChanged(meta: RecordKey, row: Buffer | undefined): void {
    if (this.#loaders.size > 0) this.#loaders.get(meta.id)?.metaChanged(row);
    const entry = this.#cache.get(meta);
    if (entry === undefined) return;
    const { collection } = entry;
    const next =
      row === undefined
        ? collection.afterFlush(this.#options.flushed().of(meta.db), true)
        : collection.applyMetaRow(row) && collection;
    if (!next) this.#cache.drop(meta);
    else {
      entry.collection = next;
      this.#onChanged(meta, entry);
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
    const collection = this.#createEmpty(meta, row);
    const loader = new CollectionLoader(this.#store, this.#options, meta, collection, this.indexes);
    this.#loaders.set(id, loader);
    loader.begin(this.#options.pendingElementsOf(meta));
    this.#admit(loader).then(
      (read) => {
        this.#loaders.delete(id);
        if (read !== undefined) {
          // Readers must still wait for the commit of an element that a stale copy has seen.
          read.lastUncommitted = this.#cache.get(meta)?.collection.lastUncommitted;
          this.#attachPages(meta, read);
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

  /** A long load gives up its slot, so that short ones do not wait for it. */
  #admit(loader: CollectionLoader): Promise<Collection | undefined> {
    return new Promise((resolve, reject) => {
      void this.#loadSlots.run(1, () =>
        Promise.race([loader.read().then(resolve, reject), loader.isLong]),
      );
    });
  }

  /** Creates an empty collection from the key's metadata row. */
  #createEmpty({ db, hash32 }: RecordKey, row: Buffer | undefined): Collection {
    const flushTimestamp = this.#options.flushed().of(db);
    const [vv, snapshots] = [row && versionVectorIn(row), row && activeSnapshotsInRow(row)];
    const collection = new Collection(flushTimestamp, hash32, vv, snapshots, this.#limits);
    if (row !== undefined) collection.packs = activePacksInRow(row, flushTimestamp);
    return collection;
  }
}

function holdsString(row: Buffer): boolean {
  return storedCollectionKind(row) === 0 && readRecordStatus(row).state !== 'deleted';
}
