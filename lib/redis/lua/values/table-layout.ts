/**
 * Emulates the internal layout of a Lua 5.1 table, which determines iteration order. Scripts expose
 * that order, for example when they encode a table as JSON.
 *
 * The array part (keys 1, 2, 3, ...) comes first, followed by the nodes of the hash part. Each key
 * has a main node, and a colliding key takes the last free node. When no node is free, the table is
 * rehashed with space for its live keys plus the new one.
 */
import { spendFuel } from './machine.ts';

/** A table key, an array index, or undefined for a free slot. */
type Slot<Key> = Key | number | undefined;

/** Read access to the table whose layout is being tracked. */
interface TableView<Key> {
  get(key: Key): unknown;
}

/** Stands in for a table of which no key has been cleared. */
const noneCleared: TableView<unknown> = { get: (key) => (key === undefined ? undefined : true) };

export class TableLayout<Key> {
  /** Size of the array part, which holds the keys from 1 to this number. */
  slots: number;
  /**
   * The key in each hash node, or undefined if the node is free. A cleared key remains until its
   * node is reused.
   */
  keys: Slot<Key>[];
  /** Maps keys to nodes. Built on the first lookup, since plain iteration does not need it. */
  #nodeByKey: Map<Slot<Key>, number> | undefined;
  /** All nodes at or above this index are occupied. */
  #free: number;

  /** `entries` are the existing keys in insertion order. None of them may have been cleared. */
  constructor(slots: number, nodes: number, entries: readonly Slot<Key>[]) {
    this.slots = slots;
    this.keys = nodesFor(nodes);
    this.#free = this.keys.length;
    for (const key of entries) this.#add(key, noneCleared);
  }

  /** Returns the node that holds `key`, or -1. */
  nodeOf(key: Slot<Key>): number {
    if (this.#nodeByKey === undefined) {
      this.#nodeByKey = new Map();
      for (const [node, entry] of this.keys.entries()) {
        if (entry !== undefined) this.#nodeByKey.set(entry, node);
      }
    }
    return this.#nodeByKey.get(key) ?? -1;
  }

  /** Registers a key that is new or was previously cleared. */
  insert(key: Slot<Key>, table: TableView<Slot<Key>>): void {
    if (!this.#isSlot(key) && this.nodeOf(key) < 0) this.#add(key, table);
  }

  /** Assigns a node to a key that does not have one. */
  #add(key: Slot<Key>, table: TableView<Slot<Key>>): void {
    if (this.#isSlot(key)) return;
    const main = mainNode(key, this.keys.length);
    const occupant = this.keys[main];
    if (this.keys.length > 0 && table.get(occupant) === undefined) {
      if (occupant !== undefined) this.#nodeByKey?.delete(occupant);
      this.#put(key, main);
      return;
    }
    const free = this.#takeFree();
    if (free < 0) this.#rehash(key, table);
    else if (mainNode(occupant, this.keys.length) === main) this.#put(key, free);
    else {
      this.#put(occupant, free);
      this.#put(key, main);
    }
  }

  #isSlot(key: Slot<Key>): boolean {
    return isArrayIndex(key) && key <= this.slots;
  }

  #put(key: Slot<Key>, node: number): void {
    this.keys[node] = key;
    this.#nodeByKey?.set(key, node);
  }

  #takeFree(): number {
    while (this.#free > 0) {
      this.#free -= 1;
      if (this.keys[this.#free] === undefined) return this.#free;
    }
    return -1;
  }

  #rehash(key: Slot<Key>, table: TableView<Slot<Key>>): void {
    const { slots, keys } = this;
    const isLive = (entry: Slot<Key>): boolean => table.get(entry) !== undefined;
    spendFuel(slots + keys.length);
    const items = Array.from({ length: slots }, (_, at) => at + 1).filter(isLive);
    const entries = keys.filter(isLive);
    const all = [...items, ...entries, key];
    this.slots = slotsFor(all.filter(isArrayIndex));
    this.keys = nodesFor(all.filter((entry) => !this.#isSlot(entry)).length);
    this.#nodeByKey = undefined;
    this.#free = this.keys.length;
    for (const entry of [...items, ...entries.reverse(), key]) this.#add(entry, noneCleared);
  }
}

/** True if the key is eligible for the array part. */
export function isArrayIndex(key: unknown): key is number {
  return typeof key === 'number' && key >= 1 && key <= 2 ** 26 && Number.isInteger(key);
}

function nodesFor(count: number): undefined[] {
  const length = count === 0 ? 0 : 2 ** Math.ceil(Math.log2(count));
  return new Array<undefined>(length).fill(undefined);
}

/** Sizes the array part: the largest power of two that would be more than half full. */
function slotsFor(indices: readonly number[]): number {
  const counts: number[] = [];
  for (const index of indices) {
    const power = Math.ceil(Math.log2(index));
    counts[power] = (counts[power] ?? 0) + 1;
  }
  let best = 0;
  let below = 0;
  for (let power = 0; power < counts.length; power += 1) {
    below += counts[power] ?? 0;
    if (below > 2 ** power / 2) best = 2 ** power;
  }
  return best;
}

const double = new Float64Array(1);
const halves = new Uint32Array(double.buffer);

function mainNode(key: unknown, nodes: number): number {
  if (typeof key === 'string') return hashOf(key) & (nodes - 1);
  if (typeof key === 'boolean') return Number(key) & (nodes - 1);
  if (typeof key !== 'number' || key === 0) return 0;
  double[0] = key;
  return (((halves[0] ?? 0) + (halves[1] ?? 0)) >>> 0) % ((nodes - 1) | 1);
}

/** Lua's string hash, which samples at most about 32 characters. */
function hashOf(text: string): number {
  let hash = text.length;
  const stride = (text.length >> 5) + 1;
  for (let at = text.length; at >= stride; at -= stride) {
    hash ^= (hash << 5) + (hash >>> 2) + text.charCodeAt(at - 1);
  }
  return hash >>> 0;
}
