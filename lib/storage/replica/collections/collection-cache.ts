/**
 * The collection cache and its eviction policy (CLOCK). An evicted collection leaves a summary
 * behind (summary.ts) unless it is cheap to reload. Summaries have their own queue, because a few
 * large loads would otherwise flush them all.
 *
 * The budget may be exceeded by the collections that a command has pinned, by the one that was just
 * added, and by a single oversized collection, which would otherwise be reloaded for every command.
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
  /** True if the collection was a summary when it last joined an eviction queue. */
  wasSummary: boolean;
}

/** Approximate memory overhead of a collection, excluding its elements. */
const collectionBytes = 1200;
/** Smaller collections are evicted without a summary. */
const minSummarizedBytes = 8 * 1024;
/** Summaries are evicted only while they take more than this share of the budget. */
const summariesShare = 1 / 4;
/**
 * A round may only clear reference bits, and a second one right after it cannot tell hot entries
 * from cold ones. It is postponed unless the budget is exceeded by this share.
 */
const secondRoundSlack = 1 / 32;

export class CollectionCache {
  readonly #maxBytes: number;
  /** A collection is oversized if it does not fit beside the summaries. */
  readonly #maxRegularBytes: number;
  readonly #table = new KeyTable<CachedCollection>();
  /** Eviction queue of unpinned collections, oldest first. */
  readonly #evictable = new LinkedMap<string, CachedCollection>();
  /** Eviction queue of unpinned summaries, oldest first. */
  readonly #summaries = new LinkedMap<string, CachedCollection>();
  /** Pin counts by key ID. A command pins its keys while it waits for all of them to load. */
  readonly #pinCounts = new Map<string, number>();
  #bytes = 0;
  /** The largest oversized collection. It does not count against the budget. */
  #oversized: CachedCollection | undefined;

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
    this.#maxRegularBytes = maxBytes * (1 - summariesShare);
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
    const entry: CachedCollection = {
      id,
      hash32,
      collection,
      bytes: 0,
      wasUsed: true,
      wasSummary: false,
    };
    this.#table.add(entry);
    this.updateSize(entry);
    this.#evict(true);
    this.#enqueue(id, entry);
  }

  /** Updates the memory accounting. Call after the entry's elements have changed. */
  updateSize(entry: CachedCollection): void {
    const bytes = entry.collection.bytes + collectionBytes;
    this.#bytes += bytes - entry.bytes;
    entry.bytes = bytes;
    // Deleting a key turns its summary into an empty collection, which can grow again.
    if (entry.wasSummary && entry.collection.summary === undefined) this.#enqueue(entry.id, entry);
    const threshold = Math.max(this.#maxRegularBytes, this.#oversized?.bytes ?? 0);
    if (bytes > threshold) this.#oversized = entry;
    else if (entry === this.#oversized && bytes <= this.#maxRegularBytes) this.#findOversized();
  }

  drop(key: HashedKey): void {
    const entry = this.#table.get(key);
    if (entry === undefined) return;
    this.#table.delete(key);
    this.#dequeue(key.id);
    this.#bytes -= entry.bytes;
    if (entry === this.#oversized) this.#findOversized();
  }

  #findOversized(): void {
    this.#oversized = undefined;
    for (const other of this.#table.entries) {
      if (other.bytes > (this.#oversized?.bytes ?? this.#maxRegularBytes)) this.#oversized = other;
    }
  }

  clear(): void {
    this.#table.clear();
    this.#evictable.clear();
    this.#summaries.clear();
    this.#bytes = 0;
    this.#oversized = undefined;
  }

  /** Protects these collections from eviction until the returned function is called. */
  pin(metas: readonly RecordKey[]): () => void {
    for (const { id } of metas) {
      this.#pinCounts.set(id, (this.#pinCounts.get(id) ?? 0) + 1);
      this.#dequeue(id);
    }
    return () => {
      for (const key of metas) {
        const { id } = key;
        const others = (this.#pinCounts.get(id) ?? 0) - 1;
        if (others > 0) this.#pinCounts.set(id, others);
        else {
          this.#pinCounts.delete(id);
          const entry = this.#table.get(key);
          if (entry !== undefined) this.#enqueue(id, entry);
        }
      }
    };
  }

  /** Evicts until the cache is within its budget again. Call it after collections have grown. */
  trim(): void {
    this.#evict(false);
  }

  /** If the cache is over budget, summarizes a collection that only the caller has pinned. */
  shrinkPinned(key: HashedKey): void {
    const entry = this.#table.get(key);
    if (entry !== undefined && this.#isFull() && this.#pinCounts.get(key.id) === 1)
      this.#summarize(entry);
  }

  #isFull(slack = 0): boolean {
    return this.#bytes - (this.#oversized?.bytes ?? 0) > this.#maxBytes * (1 + slack);
  }

  /**
   * Evicting the oversized entry frees none of the budget, so it is visited at most once, and only
   * if `agesOversized` is set.
   */
  #evict(agesOversized: boolean): void {
    if (!this.#isFull()) return;
    let skipped = agesOversized ? undefined : this.#oversized;
    const entries = this.#evictable.size + this.#summaries.size;
    for (let step = 0; step < 2 * entries; step += 1) {
      if (!this.#isFull(step < entries ? 0 : secondRoundSlack)) return;
      const hasManySummaries =
        this.#summaries.size * collectionBytes > this.#maxBytes * summariesShare;
      const summary = hasManySummaries ? this.#summaries.oldest : undefined;
      if (summary !== undefined && this.#visit(summary.key, summary.value)) continue;
      const { oldest } = this.#evictable;
      const isExhausted = this.#evictable.size === (oldest && oldest.value === skipped ? 1 : 0);
      if (isExhausted && !hasManySummaries) return;
      if (oldest === undefined) continue;
      const { key: id, value: entry } = oldest;
      if (entry === skipped) this.#enqueue(id, entry);
      else this.#visit(id, entry);
      if (entry === this.#oversized) skipped = entry;
    }
  }

  /** Gives a used entry a second chance, or else evicts it and returns true. */
  #visit(id: string, entry: CachedCollection): boolean {
    const { wasUsed } = entry;
    entry.wasUsed = false;
    if (wasUsed || this.#summarize(entry)) this.#enqueue(id, entry);
    else this.drop(entry);
    return !wasUsed;
  }

  #summarize(entry: CachedCollection): boolean {
    const { collection, bytes } = entry;
    if (collection.summary !== undefined || bytes < minSummarizedBytes) return false;
    const summarized = collection.summarized();
    if (summarized === undefined || summarized.bytes > collectionBytes) return false;
    entry.collection = summarized;
    entry.wasUsed = true;
    this.updateSize(entry);
    return true;
  }

  /** Moves an entry to the end of its eviction queue, unless it is pinned. */
  #enqueue(id: string, entry: CachedCollection): void {
    if (this.#pinCounts.has(id)) return;
    const isSummary = entry.collection.summary !== undefined;
    entry.wasSummary = isSummary;
    (isSummary ? this.#evictable : this.#summaries).delete(id);
    (isSummary ? this.#summaries : this.#evictable).set(id, entry);
  }

  #dequeue(id: string): void {
    this.#evictable.delete(id);
    this.#summaries.delete(id);
  }
}
