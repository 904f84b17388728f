/**
 * The cached collections and their eviction policy (CLOCK). A large collection has only a small
 * entry here, because its pages are evicted individually (model/collections/pages/page-cache.ts).
 *
 * The budget may be exceeded by the collections that a command has pinned, and by the one that was
 * just added.
 */
import { LinkedMap } from '../../../base/linked-map.ts';
import { consumePrefetched } from '../../../base/prefetch.ts';
import { type HashedKey, KeyTable } from '../../records/key-table.ts';
import type { RecordKey } from '../../records/record-key.ts';
import { Collection } from './collection.ts';

export interface CachedCollection extends HashedKey {
  collection: Collection;
  bytes: number;
  wasUsed: boolean;
}

export interface CollectionCacheOptions {
  /** The memory that collections may use at the moment, apart from their pages. */
  maxBytes(): number;
  mayEvict(collection: Collection): boolean;
}

/** Approximate memory overhead of a collection, excluding its elements. */
const collectionBytes = 1200;
/**
 * A round may only clear reference bits, and a second one right after it cannot tell hot entries
 * from cold ones. It is postponed unless the budget is exceeded by this share.
 */
const secondRoundSlack = 1 / 32;
/** A round ends after this many entries that must be checkpointed before they can be evicted. */
const maxRefusals = 32;

export class CollectionCache {
  readonly #options: CollectionCacheOptions;
  readonly #table = new KeyTable<CachedCollection>();
  /** Eviction queue of unpinned collections, oldest first. */
  readonly #evictable = new LinkedMap<string, CachedCollection>();
  /** Pin counts by key ID. A command pins its keys while it waits for all of them to load. */
  readonly #pinCounts = new Map<string, number>();
  #bytes = 0;

  constructor(options: CollectionCacheOptions) {
    this.#options = options;
  }

  get bytes(): number {
    return this.#bytes;
  }

  get count(): number {
    return this.#table.entries.length;
  }

  get(key: HashedKey): CachedCollection | undefined {
    return this.#table.get(key);
  }

  /** Loads the collections with these key hashes into the CPU cache (base/prefetch.ts). */
  warm(hashes: Uint32Array): void {
    if (this.count === 0) return;
    const entries = this.#table.candidatesFor(hashes);
    const collections = entries.map(({ collection }) => collection);
    let sum = 0;
    for (const { id } of entries) sum += id.length;
    consumePrefetched(sum);
    Collection.prefetch(collections);
  }

  /** Adds or replaces a key's collection, evicting others if necessary. */
  put(key: HashedKey, collection: Collection): void {
    const { id, hash32 } = key;
    this.drop(key);
    const entry: CachedCollection = { id, hash32, collection, bytes: 0, wasUsed: true };
    this.#table.add(entry);
    this.updateSize(entry);
    this.trim();
    this.#enqueue(entry);
  }

  /** Updates the memory accounting. Call after the entry's elements have changed. */
  updateSize(entry: CachedCollection): void {
    const bytes = entry.collection.bytes + collectionBytes;
    this.#bytes += bytes - entry.bytes;
    entry.bytes = bytes;
  }

  drop(key: HashedKey): void {
    const entry = this.#table.get(key);
    if (entry === undefined) return;
    this.#table.delete(key);
    this.#evictable.delete(key.id);
    this.#bytes -= entry.bytes;
  }

  clear(): void {
    this.#table.clear();
    this.#evictable.clear();
    this.#bytes = 0;
  }

  /** Protects these collections from eviction until the returned function is called. */
  pin(metas: readonly RecordKey[]): () => void {
    for (const { id } of metas) {
      this.#pinCounts.set(id, (this.#pinCounts.get(id) ?? 0) + 1);
      this.#evictable.delete(id);
    }
    return () => {
      for (const key of metas) {
        const { id } = key;
        const others = (this.#pinCounts.get(id) ?? 0) - 1;
        if (others > 0) this.#pinCounts.set(id, others);
        else {
          this.#pinCounts.delete(id);
          const entry = this.#table.get(key);
          if (entry !== undefined) this.#enqueue(entry);
        }
      }
    };
  }

  /** Evicts until the cache is within its budget again. Call it after collections have grown. */
  trim(): void {
    const maxBytes = this.#options.maxBytes();
    const entries = this.#evictable.size;
    for (let step = 0, refusals = 0; step < 2 * entries && refusals < maxRefusals; step += 1) {
      if (this.#bytes <= maxBytes * (step < entries ? 1 : 1 + secondRoundSlack)) return;
      const entry = this.#evictable.oldest?.value;
      if (entry === undefined) return;
      if (!entry.wasUsed && this.#options.mayEvict(entry.collection)) this.drop(entry);
      else {
        if (!entry.wasUsed) refusals += 1;
        entry.wasUsed = false;
        this.#enqueue(entry);
      }
    }
  }

  /** Moves an entry to the end of the eviction queue, unless it is pinned. */
  #enqueue(entry: CachedCollection): void {
    if (!this.#pinCounts.has(entry.id)) this.#evictable.set(entry.id, entry);
  }
}
