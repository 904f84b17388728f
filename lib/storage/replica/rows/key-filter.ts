/**
 * A Bloom filter of all stored keys, so that writing a new key needs no disk read. LevelDB's own
 * filters are per table, and only a few dozen tables stay open
 * (storage/engine/level/level-storage.ts), so a miss among a million keys costs 11 us.
 *
 * The filter has no false negatives for records or hints. A key is added before its first row is
 * submitted and, during a recount scan, again on commit. Existing keys are added by the recount
 * scan, and the filter is not used until the first scan completes.
 *
 * Keys with elements have a separate filter. Every dead key is checked against it, and a data set
 * without collections must see no false positives there.
 *
 * Deleted keys remain until the next recount builds a replacement filter. That is due when most
 * entries are obsolete (`needsRebuild`); otherwise short-lived keys would grow the filter without
 * bound.
 */

import { assert } from '../../../base/assert.ts';
import type { HashLocation } from './record-observer.ts';

const initialCapacity = 64 * 1024;
const wordsPerBlock = 16;
const keysPerBlock = 42;
const bitsPerKey = 6;
/** Number of obsolete entries that never justifies a rebuild. They take 1.5 MB. */
const toleratedStaleKeys = 2 ** 20;
/** A rebuild reads every record, which takes almost as much CPU time as writing them did. */
const maxEntriesPerRecord = 4;

class Layer {
  readonly maxKeys: number;
  keys = 0;
  readonly #words: Uint32Array;
  readonly #blocks: number;

  constructor(maxKeys: number) {
    this.maxKeys = maxKeys;
    this.#blocks = Math.ceil(maxKeys / keysPerBlock);
    this.#words = new Uint32Array(this.#blocks * wordsPerBlock);
  }

  /**
   * Sets a key's bits if `set` is true, and otherwise tests them. All of a key's bits are in one
   * block.
   */
  visit(low: number, high: number, set: boolean): boolean {
    const block = (low % this.#blocks) * wordsPerBlock;
    let bits = Math.imul(high, 0x9e3779b1) ^ low;
    for (let index = 0; index < bitsPerKey; index += 1) {
      bits = Math.imul(bits ^ (bits >>> 15), 0x85ebca6b);
      const word = block + ((bits >>> 5) & (wordsPerBlock - 1));
      const mask = 1 << (bits & 31);
      const current = this.#words[word] ?? 0;
      if (set) this.#words[word] = current | mask;
      else if ((current & mask) === 0) return false;
    }
    return true;
  }
}

/**
 * A scalable Bloom filter. Each layer is twice the size of the previous one and uses about 12 bits
 * per key, for a 0.5% false positive rate.
 */
class ScalableBloomFilter {
  readonly #layers: Layer[] = [new Layer(initialCapacity)];
  keys = 0;

  add(key: BloomFilterKey): void {
    if (this.mayHold(key)) return;
    let layer = this.#layers.at(-1);
    assert(layer !== undefined, 'a Bloom filter must have at least one layer');
    if (layer.keys === layer.maxKeys) {
      layer = new Layer(layer.maxKeys * 2);
      this.#layers.push(layer);
    }
    layer.keys += 1;
    this.keys += 1;
    layer.visit(key.memoryHash, key.slot * 256 + key.db, true);
  }

  mayHold({ memoryHash, slot, db }: BloomFilterKey): boolean {
    for (let at = this.#layers.length - 1; at >= 0; at -= 1) {
      if (this.#layers[at]?.visit(memoryHash, slot * 256 + db, false)) return true;
    }
    return false;
  }
}

class Filters {
  readonly keys = new ScalableBloomFilter();
  /** The keys that have elements. */
  readonly collections = new ScalableBloomFilter();
}

export class KeyBloomFilter {
  /** The active filters. Undefined until the first recount scan completes. */
  #filters: Filters | undefined;
  /** The replacement filters being built by the running recount scan. */
  #next: Filters | undefined;

  /**
   * Adds a key. Call before its first row is submitted to storage. During a recount, call again on
   * each commit, because the scan's snapshot may have missed the row.
   */
  add(key: BloomFilterKey): void {
    this.#filters?.keys.add(key);
    this.#next?.keys.add(key);
  }

  /** Like `add` for an element. Also records that its parent key has elements. */
  addElement(element: BloomFilterKey & HashLocation): void {
    this.add(element);
    const parent = parentOf(element);
    this.#filters?.collections.add(parent);
    this.#next?.collections.add(parent);
  }

  /** Returns false only if the key is definitely not stored. */
  mayHold(key: BloomFilterKey): boolean {
    return this.#filters === undefined || this.#filters.keys.mayHold(key);
  }

  /** Returns false only if the key definitely has no stored elements. */
  mayHoldElements(parent: HashLocation): boolean {
    return this.#filters === undefined || this.#filters.collections.mayHold(parentOf(parent));
  }

  /** True if most filter entries are obsolete, given the current number of stored records. */
  needsRebuild(records: number): boolean {
    if (this.#filters === undefined) return false;
    const { keys, collections } = this.#filters;
    return keys.keys + collections.keys > toleratedStaleKeys + records * maxEntriesPerRecord;
  }

  get isRecounting(): boolean {
    return this.#next !== undefined;
  }

  beginRecount(): void {
    this.#next = new Filters();
  }

  /** Adds a key found by the recount scan. */
  found(key: BloomFilterKey): void {
    this.#next?.keys.add(key);
  }

  foundElement(element: BloomFilterKey & HashLocation): void {
    this.found(element);
    this.#next?.collections.add(parentOf(element));
  }

  /**
   * Switches to the new filters if the scan could read every row (`isComplete`), and otherwise
   * discards them.
   */
  endRecount(isComplete: boolean): void {
    if (isComplete) this.#filters = this.#next;
    this.#next = undefined;
  }
}

export interface BloomFilterKey {
  readonly memoryHash: number;
  readonly slot: number;
  readonly db: number;
}

/** Elements share the `hash32` of their key. */
function parentOf({ hash32, slot, db }: HashLocation): BloomFilterKey {
  return { memoryHash: hash32, slot, db };
}
