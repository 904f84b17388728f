/**
 * A Bloom filter of the keys in the storage, so that a new key costs no read. LevelDB has filters
 * of its own, but in its tables, and only a few dozen of those may stay open (see
 * storage/engine/level/level-storage.ts): asking it for an absent key costs 11 us among a million others.
 *
 * It never says no to a key that is there, as a record or as a hint. Every key is added before its
 * first row is handed to the storage, and again when that is committed; what lay there before is
 * found by a census, and until the first one has read everything the filter is not used.
 *
 * Keys that have elements are in a filter of their own: each dead key is looked up there, and where
 * there are no collections none of them may be taken for one.
 *
 * Keys that are deleted stay in it until the next census, which makes a new filter beside the one
 * in use. It is due when most keys are gone (`isWorn`): a node whose keys live for seconds would
 * else fill its memory with those of months.
 */
import { assert } from '../../../base/assert.ts';
import type { Hashed } from './record-follower.ts';

const firstKeys = 64 * 1024;
const wordsPerBlock = 16;
const keysPerBlock = 42;
const bitsPerKey = 6;
/** Deleted keys that are worth no new filter: they take 1.5 MB. */
const spareKeys = 2 ** 20;

class Layer {
  readonly keysMax: number;
  keys = 0;
  readonly #words: Uint32Array;
  readonly #blocks: number;

  constructor(keysMax: number) {
    this.keysMax = keysMax;
    this.#blocks = Math.ceil(keysMax / keysPerBlock);
    this.#words = new Uint32Array(this.#blocks * wordsPerBlock);
  }

  /** Sets the bits, all in one block, or tells whether all are set. */
  visit(low: number, high: number, set: boolean): boolean {
    const block = (low % this.#blocks) * wordsPerBlock;
    let bits = Math.imul(high, 0x9e3779b1) ^ low;
    for (let index = 0; index < bitsPerKey; index += 1) {
      bits = Math.imul(bits ^ (bits >>> 15), 0x85ebca6b);
      const word = block + ((bits >>> 5) & (wordsPerBlock - 1));
      const mask = 1 << (bits & 31);
      const held = this.#words[word] ?? 0;
      if (set) this.#words[word] = held | mask;
      else if ((held & mask) === 0) return false;
    }
    return true;
  }
}

/** Each layer is twice as large as the one before, of some 12 bits a key: 1 wrong yes in 200. */
class Layers {
  readonly #layers: Layer[] = [new Layer(firstKeys)];
  keys = 0;

  add(key: Remembered): void {
    if (this.mayHold(key)) return;
    let layer = this.#layers.at(-1);
    assert(layer !== undefined, 'a filter has a layer');
    if (layer.keys === layer.keysMax) {
      layer = new Layer(layer.keysMax * 2);
      this.#layers.push(layer);
    }
    layer.keys += 1;
    this.keys += 1;
    layer.visit(key.memoryHash, key.slot * 256 + key.db, true);
  }

  mayHold({ memoryHash, slot, db }: Remembered): boolean {
    for (let at = this.#layers.length - 1; at >= 0; at -= 1) {
      if (this.#layers[at]?.visit(memoryHash, slot * 256 + db, false)) return true;
    }
    return false;
  }
}

class Filters {
  readonly keys = new Layers();
  /** The keys that have elements. */
  readonly heads = new Layers();
}

export class KeyFilter {
  /** undefined: no census has read everything yet. */
  #filters: Filters | undefined;
  /** Made by the census under way. */
  #next: Filters | undefined;

  /**
   * Before the first row of the key is handed to the storage; during a census once more when any
   * row of it is committed, which the snapshot of the census may have missed.
   */
  add(key: Remembered): void {
    this.#filters?.keys.add(key);
    this.#next?.keys.add(key);
  }

  /** The same for an element, whose key is remembered with it. */
  addElement(element: Remembered & Hashed): void {
    this.add(element);
    const head = headOf(element);
    this.#filters?.heads.add(head);
    this.#next?.heads.add(head);
  }

  /** False if the storage certainly does not hold the key. */
  mayHold(key: Remembered): boolean {
    return this.#filters === undefined || this.#filters.keys.mayHold(key);
  }

  /** False if it certainly holds no element of the key. */
  mayHoldElements(head: Hashed): boolean {
    return this.#filters === undefined || this.#filters.heads.mayHold(headOf(head));
  }

  /** False if it certainly holds no element of any key. */
  get mayHoldAnyElements(): boolean {
    return this.#filters?.heads.keys !== 0;
  }

  /** Whether most of its keys are gone, if the storage holds so many records. */
  isWorn(records: number): boolean {
    if (this.#filters === undefined) return false;
    const { keys, heads } = this.#filters;
    return keys.keys + heads.keys > spareKeys + records * 2;
  }

  get isInCensus(): boolean {
    return this.#next !== undefined;
  }

  beginCensus(): void {
    this.#next = new Filters();
  }

  /** The snapshot holds a row of the key. */
  found(key: Remembered): void {
    this.#next?.keys.add(key);
  }

  foundElement(element: Remembered & Hashed): void {
    this.found(element);
    this.#next?.heads.add(headOf(element));
  }

  /** `isWhole`: every row could be read. */
  endCensus(isWhole: boolean): void {
    if (isWhole) this.#filters = this.#next;
    this.#next = undefined;
  }
}

export interface Remembered {
  readonly memoryHash: number;
  readonly slot: number;
  readonly db: number;
}

/** Elements share the `hash32` of their key. */
function headOf({ hash32, slot, db }: Hashed): Remembered {
  return { memoryHash: hash32, slot, db };
}
