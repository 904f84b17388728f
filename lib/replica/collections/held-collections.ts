/**
 * Which collections are in memory. Those that were not used lately are forgotten when all together
 * take more than their share of it; the newest one always stays, and so do those that a command
 * needs together. One that needs more than the share does not count among the others: it would be
 * read again and again.
 */
import { LinkedMap } from '../../base/linked-map.ts';
import type { Place } from '../../records/place.ts';
import type { Collection } from './collection.ts';

export interface HeldCollection {
  collection: Collection;
  bytes: number;
  wasUsed: boolean;
}

/** What a collection takes beside its elements, roughly. */
const collectionBytes = 1200;

export class HeldCollections {
  readonly #bytesMax: number;
  /** By the id of the key. */
  readonly #held = new Map<string, HeldCollection>();
  /** Those that may have to make room for others, oldest first. */
  readonly #spare = new LinkedMap<string, HeldCollection>();
  /** How many commands wait for a key and others to be in memory together, by its id. */
  readonly #needed = new Map<string, number>();
  #bytes = 0;
  /** The largest one of those that need more than the share of all. */
  #oversized: HeldCollection | undefined;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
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

  /** Takes the place of the one that the key had; may forget those of other keys. */
  keep(id: string, collection: Collection): void {
    this.drop(id);
    const held: HeldCollection = { collection, bytes: 0, wasUsed: true };
    this.#held.set(id, held);
    this.weigh(held);
    this.#makeRoom();
    if (!this.#needed.has(id)) this.#spare.set(id, held);
  }

  /** Call it when its elements have changed. */
  weigh(held: HeldCollection): void {
    const bytes = held.collection.bytes + collectionBytes;
    this.#bytes += bytes - held.bytes;
    held.bytes = bytes;
    const least = Math.max(this.#bytesMax, this.#oversized?.bytes ?? 0);
    if (bytes > least) this.#oversized = held;
    else if (held === this.#oversized && bytes <= this.#bytesMax) this.#oversized = undefined;
  }

  drop(id: string): void {
    const held = this.#held.get(id);
    if (held === undefined) return;
    this.#held.delete(id);
    this.#spare.delete(id);
    this.#bytes -= held.bytes;
    if (held !== this.#oversized) return;
    this.#oversized = undefined;
    for (const other of this.#held.values()) {
      if (other.bytes > (this.#oversized?.bytes ?? this.#bytesMax)) this.#oversized = other;
    }
  }

  clear(): void {
    this.#held.clear();
    this.#spare.clear();
    this.#bytes = 0;
    this.#oversized = undefined;
  }

  /** None of these makes room for others until the answer is called. */
  need(heads: readonly Place[]): () => void {
    for (const { id } of heads) {
      this.#needed.set(id, (this.#needed.get(id) ?? 0) + 1);
      this.#spare.delete(id);
    }
    return () => {
      for (const { id } of heads) {
        const others = (this.#needed.get(id) ?? 0) - 1;
        if (others > 0) this.#needed.set(id, others);
        else {
          this.#needed.delete(id);
          const held = this.#held.get(id);
          if (held !== undefined) this.#spare.set(id, held);
        }
      }
    };
  }

  /** What was used since the last time stays once more. */
  #makeRoom(): void {
    for (let left = this.#spare.size; left > 0; left -= 1) {
      const { oldest } = this.#spare;
      const shared = this.#bytes - (this.#oversized?.bytes ?? 0);
      if (shared <= this.#bytesMax || oldest === undefined) return;
      const { key: id, value: held } = oldest;
      if (held.wasUsed) {
        held.wasUsed = false;
        this.#spare.set(id, held);
      } else this.drop(id);
    }
  }
}
