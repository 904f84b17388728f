/**
 * Where Lua 5.1 would keep the entries of a table, which is the order in which it walks through
 * them: scripts show it as soon as they turn a table into JSON. First come the slots of an array
 * for the keys 1, 2, 3, ..., then the nodes of a hash table. Every key has a main node; one that
 * finds it taken goes to the last free one. When none is free, all is laid out anew, with room for
 * what is there and one more.
 */
import { spend } from './machine.ts';

/** A table key, an array index, or undefined for a free slot. */
type Slot<Key> = Key | number | undefined;

/** The table that is laid out. */
interface Held<Key> {
  get(key: Key): unknown;
}

/** Stands in for a table of which no key has been cleared. */
const noneCleared: Held<unknown> = { get: (key) => (key === undefined ? undefined : true) };

export class Layout<Key> {
  /** Keys up to this number lie in the array. */
  slots: number;
  /** By node; undefined: free. A key that was cleared stays until its node is needed. */
  keys: Slot<Key>[];
  /** The nodes by their keys; made when a key is looked for, which a traversal does not do. */
  #places: Map<Slot<Key>, number> | undefined;
  /** Nodes from here on are taken. */
  #free: number;

  /** `entries`: the keys so far, in the order in which they came; none has been cleared. */
  constructor(slots: number, nodes: number, entries: readonly Slot<Key>[]) {
    this.slots = slots;
    this.keys = nodesFor(nodes);
    this.#free = this.keys.length;
    for (const key of entries) this.#add(key, noneCleared);
  }

  /** The node of a key; -1: it has none. */
  placeOf(key: Slot<Key>): number {
    if (this.#places === undefined) {
      this.#places = new Map();
      for (const [node, known] of this.keys.entries()) {
        if (known !== undefined) this.#places.set(known, node);
      }
    }
    return this.#places.get(key) ?? -1;
  }

  /** A key that the table has not had, or has cleared. */
  insert(key: Slot<Key>, held: Held<Slot<Key>>): void {
    if (!this.#isSlot(key) && this.placeOf(key) < 0) this.#add(key, held);
  }

  /** A key that has no node. */
  #add(key: Slot<Key>, held: Held<Slot<Key>>): void {
    if (this.#isSlot(key)) return;
    const main = mainNode(key, this.keys.length);
    const holder = this.keys[main];
    if (this.keys.length > 0 && held.get(holder) === undefined) {
      if (holder !== undefined) this.#places?.delete(holder);
      this.#put(key, main);
      return;
    }
    const free = this.#takeFree();
    if (free < 0) this.#renew(key, held);
    else if (mainNode(holder, this.keys.length) === main) this.#put(key, free);
    else {
      this.#put(holder, free);
      this.#put(key, main);
    }
  }

  #isSlot(key: Slot<Key>): boolean {
    return isIndex(key) && key <= this.slots;
  }

  #put(key: Slot<Key>, node: number): void {
    this.keys[node] = key;
    this.#places?.set(key, node);
  }

  #takeFree(): number {
    while (this.#free > 0) {
      this.#free -= 1;
      if (this.keys[this.#free] === undefined) return this.#free;
    }
    return -1;
  }

  #renew(key: Slot<Key>, held: Held<Slot<Key>>): void {
    const { slots, keys } = this;
    const isLive = (known: Slot<Key>): boolean => held.get(known) !== undefined;
    spend(slots + keys.length);
    const items = Array.from({ length: slots }, (_, at) => at + 1).filter(isLive);
    const entries = keys.filter(isLive);
    const all = [...items, ...entries, key];
    this.slots = slotsFor(all.filter(isIndex));
    this.keys = nodesFor(all.filter((known) => !this.#isSlot(known)).length);
    this.#places = undefined;
    this.#free = this.keys.length;
    for (const known of [...items, ...entries.reverse(), key]) this.#add(known, noneCleared);
  }
}

/** A key that an array can have. */
export function isIndex(key: unknown): key is number {
  return typeof key === 'number' && key >= 1 && key <= 2 ** 26 && Number.isInteger(key);
}

function nodesFor(count: number): undefined[] {
  const length = count === 0 ? 0 : 2 ** Math.ceil(Math.log2(count));
  return new Array<undefined>(length).fill(undefined);
}

/** The largest power of two of which more than half would be in use. */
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

/** As Lua does, it takes only some 32 characters of a long string. */
function hashOf(text: string): number {
  let hash = text.length;
  const stride = (text.length >> 5) + 1;
  for (let at = text.length; at >= stride; at -= stride) {
    hash ^= (hash << 5) + (hash >>> 2) + text.charCodeAt(at - 1);
  }
  return hash >>> 0;
}
