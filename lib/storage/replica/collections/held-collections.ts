/**
 * The collection cache and its eviction policy (CLOCK). An evicted collection leaves a summary
 * behind (summary.ts) unless it is cheap to reload. Summaries have their own queue, because a few
 * large loads would otherwise flush them all.
 *
 * The budget may be exceeded by the collections that a command has pinned, by the one that was just
 * added, and by a single oversized collection, which would otherwise be reloaded for every command.
 */
import { LinkedMap } from '../../../base/linked-map.ts';
import type { Place } from '../../records/place.ts';
import type { Collection } from './collection.ts';

export interface HeldCollection {
  readonly id: string;
  collection: Collection;
  bytes: number;
  wasUsed: boolean;
}

/** Approximate memory overhead of a collection, excluding its elements. */
const collectionBytes = 1200;
/** Smaller collections are evicted without a summary. */
const summarizedBytesMin = 8 * 1024;
/** Summaries are evicted only while they take more than this share of the budget. */
const summariesShare = 1 / 4;
/**
 * A round may only clear reference bits, and a second one right after it cannot tell hot entries
 * from cold ones. It is postponed unless the budget is exceeded by this share.
 */
const secondRoundSlack = 1 / 32;

export class HeldCollections {
  readonly #bytesMax: number;
  /** A collection is oversized if it does not fit beside the summaries. */
  readonly #regularBytesMax: number;
  /** All entries, by key ID. */
  readonly #held = new Map<string, HeldCollection>();
  /** Eviction queue of unpinned collections, oldest first. */
  readonly #spare = new LinkedMap<string, HeldCollection>();
  /** Eviction queue of unpinned summaries, oldest first. */
  readonly #summaries = new LinkedMap<string, HeldCollection>();
  /** Pin counts by key ID. A command pins its keys while it waits for all of them to load. */
  readonly #needed = new Map<string, number>();
  #bytes = 0;
  /** The largest oversized collection. It does not count against the budget. */
  #oversized: HeldCollection | undefined;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
    this.#regularBytesMax = bytesMax * (1 - summariesShare);
  }

  get bytes(): number {
    return this.#bytes;
  }

  get count(): number {
    return this.#held.size;
  }

  get(id: string): HeldCollection | undefined {
    return this.#held.get(id);
  }

  /** Adds or replaces a key's collection, evicting others if necessary. */
  keep(id: string, collection: Collection): void {
    this.drop(id);
    const held: HeldCollection = { id, collection, bytes: 0, wasUsed: true };
    this.#held.set(id, held);
    this.weigh(held);
    this.#makeRoom(true);
    this.#enqueue(id, held);
  }

  /** Updates the memory accounting. Call after the entry's elements have changed. */
  weigh(held: HeldCollection): void {
    const bytes = held.collection.bytes + collectionBytes;
    this.#bytes += bytes - held.bytes;
    held.bytes = bytes;
    // Deleting a key turns its summary into an empty collection, which can grow again.
    const wasSummary = this.#summaries.size > 0 && this.#summaries.has(held.id);
    if (wasSummary && held.collection.summary === undefined) this.#enqueue(held.id, held);
    const least = Math.max(this.#regularBytesMax, this.#oversized?.bytes ?? 0);
    if (bytes > least) this.#oversized = held;
    else if (held === this.#oversized && bytes <= this.#regularBytesMax) this.#findOversized();
  }

  drop(id: string): void {
    const held = this.#held.get(id);
    if (held === undefined) return;
    this.#held.delete(id);
    this.#dequeue(id);
    this.#bytes -= held.bytes;
    if (held === this.#oversized) this.#findOversized();
  }

  #findOversized(): void {
    this.#oversized = undefined;
    for (const other of this.#held.values()) {
      if (other.bytes > (this.#oversized?.bytes ?? this.#regularBytesMax)) this.#oversized = other;
    }
  }

  clear(): void {
    this.#held.clear();
    this.#spare.clear();
    this.#summaries.clear();
    this.#bytes = 0;
    this.#oversized = undefined;
  }

  /** Protects these collections from eviction until the returned function is called. */
  need(heads: readonly Place[]): () => void {
    for (const { id } of heads) {
      this.#needed.set(id, (this.#needed.get(id) ?? 0) + 1);
      this.#dequeue(id);
    }
    return () => {
      for (const { id } of heads) {
        const others = (this.#needed.get(id) ?? 0) - 1;
        if (others > 0) this.#needed.set(id, others);
        else {
          this.#needed.delete(id);
          const held = this.#held.get(id);
          if (held !== undefined) this.#enqueue(id, held);
        }
      }
    };
  }

  /** Evicts until the cache is within its budget again. Call it after collections have grown. */
  trim(): void {
    this.#makeRoom(false);
  }

  /** If the cache is over budget, summarizes a collection that only the caller has pinned. */
  shrinkPinned(id: string): void {
    const held = this.#held.get(id);
    if (held !== undefined && this.#isFull() && this.#needed.get(id) === 1) this.#summarize(held);
  }

  #isFull(slack = 0): boolean {
    return this.#bytes - (this.#oversized?.bytes ?? 0) > this.#bytesMax * (1 + slack);
  }

  /**
   * Evicting the oversized entry frees none of the budget, so it is visited at most once, and only
   * if `agesOversized` is set.
   */
  #makeRoom(agesOversized: boolean): void {
    if (!this.#isFull()) return;
    let skipped = agesOversized ? undefined : this.#oversized;
    const entries = this.#spare.size + this.#summaries.size;
    for (let step = 0; step < 2 * entries; step += 1) {
      if (!this.#isFull(step < entries ? 0 : secondRoundSlack)) return;
      const hasManySummaries =
        this.#summaries.size * collectionBytes > this.#bytesMax * summariesShare;
      const summary = hasManySummaries ? this.#summaries.oldest : undefined;
      if (summary !== undefined && this.#visit(summary.key, summary.value)) continue;
      const { oldest } = this.#spare;
      const isExhausted = this.#spare.size === (oldest && oldest.value === skipped ? 1 : 0);
      if (isExhausted && !hasManySummaries) return;
      if (oldest === undefined) continue;
      const { key: id, value: held } = oldest;
      if (held === skipped) this.#enqueue(id, held);
      else this.#visit(id, held);
      if (held === this.#oversized) skipped = held;
    }
  }

  /** Gives a used entry a second chance, or else evicts it and returns true. */
  #visit(id: string, held: HeldCollection): boolean {
    const { wasUsed } = held;
    held.wasUsed = false;
    if (wasUsed || this.#summarize(held)) this.#enqueue(id, held);
    else this.drop(id);
    return !wasUsed;
  }

  #summarize(held: HeldCollection): boolean {
    const { collection, bytes } = held;
    if (collection.summary !== undefined || bytes < summarizedBytesMin) return false;
    const summarized = collection.summarized();
    if (summarized === undefined || summarized.bytes > collectionBytes) return false;
    held.collection = summarized;
    held.wasUsed = true;
    this.weigh(held);
    return true;
  }

  /** Moves an entry to the end of its eviction queue, unless it is pinned. */
  #enqueue(id: string, held: HeldCollection): void {
    if (this.#needed.has(id)) return;
    const isSummary = held.collection.summary !== undefined;
    (isSummary ? this.#spare : this.#summaries).delete(id);
    (isSummary ? this.#summaries : this.#spare).set(id, held);
  }

  #dequeue(id: string): void {
    this.#spare.delete(id);
    this.#summaries.delete(id);
  }
}
