/**
 * What Lua's values are in JavaScript:
 *
 *   nil       undefined            string    a string with one code unit for each byte
 *   boolean   boolean              table     Table
 *   number    number               function  a function of values
 *
 * What a call returns is one value as it is, and none or several as an array: no value is one.
 *
 * Values, tables and errors are defined in terms of each other, so they share this file.
 */
import { hashedCharsMax } from '../../../base/hashable.ts';
import { type Level, levels, operation, originOf, position } from './call-stack.ts';
import { isIndex, Layout } from './layout.ts';
import { entriesMax, exhausted, noMemory, spend, spendBytes, Thread } from './machine.ts';

export type Value = undefined | boolean | number | string | Table | LuaFunction | Userdata | Thread;
export type Results = Value | readonly Value[];
export interface LuaFunction {
  (...args: Value[]): Results;
  /** The same step by step, of functions that can pause (coroutine.ts). */
  pausing?: (...args: Value[]) => Pausing;
}

/** Each step gives the values of a pause, and is given those with which it goes on. */
export interface Pausing extends Iterator<readonly Value[], Results, readonly Value[]> {
  [Symbol.iterator](): Pausing;
}

/** A value that scripts can only hand on: `cjson.null`. */
export class Userdata {
  readonly address: number;
  constructor(address: number) {
    this.address = address;
  }
}

/** No results. */
export const none: readonly Value[] = Object.freeze([]);

export function isList(results: Results): results is readonly Value[] {
  return Array.isArray(results);
}

export function first(results: Results): Value {
  return typeof results === 'object' && isList(results) ? results[0] : results;
}

export function all(results: Results): readonly Value[] {
  return typeof results === 'object' && isList(results) ? results : [results];
}

export function isTrue(value: Value): boolean {
  return value !== undefined && value !== false;
}

/** The name of its type, as `type` gives it. */
export function typeName(value: Value): string {
  if (value === undefined) return 'nil';
  if (typeof value !== 'object') return typeof value;
  if (value instanceof Userdata) return 'userdata';
  return value instanceof Thread ? 'thread' : 'table';
}

const stepsPerError = 200;

/** No `Error`, which would take V8's stack once more. */
export class LuaError {
  readonly value: Value;
  /** Where it came up, as uncaught errors show it; undefined: nowhere in a script. */
  readonly origin: string | undefined;

  constructor(value: Value, origin = originOf(levels()[0])) {
    this.value = value;
    this.origin = origin;
    spend(stepsPerError);
  }
}

/** `near`, here and below: the stack is taken once for an error, because that costs most. */
export function failAt(near: readonly Level[], message: string, level = 1): never {
  throw new LuaError(position(level, near) + message, originOf(near[0]));
}

/** An operation of the language fails: the message says where, if that is in a script. */
export function failOperation(message: string, near: readonly Level[] = levels()): never {
  if (operation(near) !== undefined) failAt(near, message);
  throw new LuaError(message, originOf(near[0]));
}

/** Up to so many, a look at each is faster than a `Map`. */
const searchedMax = 8;
const comparisonBytes = 1024;
const shortChars = 1000;

/**
 * Lua's only structure: a list for the keys 1, 2, 3, ... and entries for all others. A few entries
 * are searched one by one, more get an index. A key that is set to nil keeps its place until new
 * keys need room, so a traversal may clear what it passes.
 *
 * How Lua would lay the table out shows only in the order of a traversal, and in the length of a
 * list with holes. So the layout is worked out when one of them comes up, from the keys in the
 * order in which they came, and kept from then on. It must be there before anything happens that
 * they do not tell: an entry is cleared, or there are list and entries.
 */
export class Table {
  /** `list[n - 1]` is `t[n]`; there may be nils in it. */
  readonly list: Value[];
  /** The keys of the entries, in the order in which they came. */
  keys: Value[] = none as Value[];
  #values: Value[] = none as Value[];
  #index: Map<Value, number> | undefined;
  metatable: Table | undefined = undefined;
  /** Scripts cannot change it. */
  sealed = false;
  /** The list has holes, or there are items beyond it; undefined: not known. */
  #isSparse: boolean | undefined;
  /** As long as there is no layout: the slots and nodes that it would begin with. */
  #slots: number;
  readonly #nodes: number;
  #layout: Layout<Value> | undefined;

  /** `nodes`: entries that Lua makes room for beforehand. */
  constructor(list: Value[] = [], nodes = 0) {
    this.list = list;
    this.#slots = list.length;
    this.#nodes = nodes;
  }

  /** As if the items had been set one after another, each of which may make Lua add slots. */
  static filled(items: Value[]): Table {
    if (items.includes(undefined)) {
      const table = new Table();
      for (const [at, item] of items.entries()) table.set(at + 1, item);
      return table;
    }
    const table = new Table(items);
    table.#slots = slotsUpTo(items.length);
    return table;
  }

  get(key: Value): Value {
    if (typeof key === 'number') {
      const { list } = this;
      if ((key | 0) === key && key > 0 && key <= list.length) return list[key - 1];
    }
    return this.field(key);
  }

  /** `get` for what is no number. */
  field(name: Value): Value {
    const at = this.#find(name);
    return at < 0 ? undefined : this.#values[at];
  }

  set(key: Value, value: Value): void {
    if (typeof key === 'number') {
      const { list } = this;
      if ((key | 0) === key && key > 0 && key <= list.length) {
        if (list[key - 1] === undefined) this.#layout?.insert(key, this);
        if (value === undefined) this.#clearItem(key);
        else list[key - 1] = value;
        return;
      }
      if (key === list.length + 1) {
        this.#append(value);
        return;
      }
      if (Number.isNaN(key)) failOperation('table index is NaN');
    } else if (key === undefined) failOperation('table index is nil');
    this.#put(key, value);
  }

  /** A border: `t[n]` is there and `t[n + 1]` is not. Of several it is the one that Lua finds. */
  get length(): number {
    if (!this.#hasHoles()) return this.list.length;
    const slots = this.#layout?.slots ?? this.#slots;
    if (slots > 0 && this.get(slots) === undefined) return this.#border(0, slots);
    if (this.#layout === undefined || this.#layout.keys.length === 0) return slots;
    let present = slots;
    let absent = slots + 1;
    while (this.get(absent) !== undefined) {
      present = absent;
      absent *= 2;
    }
    return this.#border(present, absent);
  }

  /** Nothing but the keys 1 to n, ever: items may be moved within `list`. */
  get isPlainList(): boolean {
    return this.#layout === undefined && this.keys.length === 0 && !this.#hasHoles();
  }

  /** A traversal goes over the items up to this number, ... */
  get itemsEnd(): number {
    return this.#layout?.slots ?? Math.max(this.#slots, this.list.length);
  }

  /** ... and then over these keys. */
  get nodes(): readonly Value[] {
    return this.#layout?.keys ?? this.keys;
  }

  /** The place of a key in that order, from 1; 0 for nil, -1: there is no such key. */
  placeOf(key: Value): number {
    if (this.keys.length > 1) this.#layOut();
    if (key === undefined) return 0;
    if (isIndex(key) && key <= this.itemsEnd) return key;
    const at = this.#layout ? this.#layout.placeOf(key) : this.keys.indexOf(key);
    return at < 0 ? -1 : this.itemsEnd + at + 1;
  }

  #border(from: number, to: number): number {
    let present = from;
    let absent = to;
    while (absent - present > 1) {
      const middle = Math.floor((present + absent) / 2);
      if (this.get(middle) === undefined) absent = middle;
      else present = middle;
    }
    return present;
  }

  #hasHoles(): boolean {
    this.#isSparse ??= this.list.includes(undefined);
    return this.#isSparse;
  }

  #clearItem(key: number): void {
    if (key === this.list.length && !this.#hasHoles()) this.list.pop();
    else {
      this.list[key - 1] = undefined;
      this.#isSparse = true;
    }
  }

  #append(value: Value): void {
    const { list } = this;
    if (value === undefined) {
      this.#put(list.length + 1, undefined);
      return;
    }
    if (list.length >= entriesMax) failOperation(exhausted(noMemory));
    if (list.length >= this.#slots) this.#makeSlot(list.length + 1);
    list.push(value);
    if (this.keys.length > 0) this.#takeFollowing();
  }

  #makeSlot(key: number): void {
    const hasNodes = this.#nodes > 0 || this.keys.length > 0;
    if (hasNodes || this.#layout || this.#hasHoles()) this.#layOut().insert(key, this);
    else this.#slots = slotsUpTo(key);
  }

  /** Entries that continue the list move there. */
  #takeFollowing(): void {
    const { list } = this;
    const same = this.#find(list.length);
    if (same >= 0) this.#values[same] = undefined;
    for (let at = this.#find(list.length + 1); at >= 0; at = this.#find(list.length + 1)) {
      const value = this.#values[at];
      if (value === undefined) return;
      this.#values[at] = undefined;
      list.push(value);
    }
  }

  #put(key: Value, value: Value): void {
    const at = this.#find(key);
    if (at < 0) {
      // Lua makes a node for a key even if it is set to nil.
      if (value === undefined) this.#layOut().insert(key, this);
      else this.#insert(key, value);
      return;
    }
    // The node of a key that was cleared may belong to another one by now.
    if (this.#values[at] === undefined) this.#layOut().insert(key, this);
    else if (value === undefined) this.#layOut();
    this.#values[at] = value;
  }

  #insert(key: Value, value: Value): void {
    const isItem = isIndex(key);
    if (this.#layout || this.#slots > 0 || isItem) this.#layOut().insert(key, this);
    if (isItem) this.#isSparse = true;
    if (this.keys.length === 0) {
      this.keys = [key];
      this.#values = [value];
      return;
    }
    if (this.keys.length >= searchedMax) this.#makeRoom();
    this.#index?.set(key, this.keys.length);
    this.keys.push(key);
    this.#values.push(value);
  }

  #layOut(): Layout<Value> {
    if (this.#layout === undefined) {
      this.#layout = new Layout(this.#slots, this.#nodes, this.keys);
      this.#slots = 0;
    }
    return this.#layout;
  }

  /** Drops what has been cleared once that is half of all; makes the index. */
  #makeRoom(): void {
    const { keys } = this;
    const values = this.#values;
    const isPower = (keys.length & (keys.length - 1)) === 0;
    if (this.#index !== undefined && !isPower) return;
    if (keys.length >= entriesMax) failOperation(exhausted(noMemory));
    const live = keys.filter((_, at) => values[at] !== undefined);
    if (live.length <= keys.length / 2) {
      this.#values = values.filter((value) => value !== undefined);
      this.keys = live;
      this.#index = undefined;
    }
    if (this.#index === undefined && this.keys.length >= searchedMax) {
      this.#index = new Map(this.keys.map((known, at) => [known, at]));
    }
  }

  #find(key: Value): number {
    const { keys } = this;
    const index = this.#index;
    if (typeof key === 'string' && key.length > shortChars) {
      const isHashed = index !== undefined && key.length <= hashedCharsMax;
      spendBytes(isHashed ? key.length : keys.length * comparisonBytes + key.length);
    }
    if (index !== undefined) return index.get(key) ?? -1;
    for (let at = 0; at < keys.length; at += 1) if (keys[at] === key) return at;
    return -1;
  }
}

/** What Lua makes room for when a list grows to this length. */
function slotsUpTo(length: number): number {
  return length === 0 ? 0 : 2 ** Math.ceil(Math.log2(length));
}
