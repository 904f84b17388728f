/**
 * The JavaScript representation of Lua values:
 *
 *   nil       undefined            string    a string with one code unit per byte
 *   boolean   boolean              table     Table
 *   number    number               function  a JavaScript function
 *
 * A call returns a single result directly, and zero or multiple results as an array. This is
 * unambiguous because no Lua value is an array.
 *
 * Values, tables and errors are defined in terms of each other, so they share this file.
 */
import { maxHashedChars } from '../../../base/hashable.ts';
import {
  captureLuaStack,
  currentOperatorSite,
  errorPositionPrefix,
  formatFrameOrigin,
  type LuaStackFrame,
} from './call-stack.ts';
import {
  markExhausted,
  maxTableEntries,
  outOfMemoryMessage,
  spendFuel,
  spendFuelForBytes,
  Thread,
} from './machine.ts';
import { isArrayIndex, TableLayout } from './table-layout.ts';

export type LuaValue =
  undefined | boolean | number | string | Table | LuaFunction | Userdata | Thread;
export type LuaResults = LuaValue | readonly LuaValue[];
export interface LuaFunction {
  (...args: LuaValue[]): LuaResults;
  /** The generator form of the function, present if it can yield (coroutine.ts). */
  generator?: (...args: LuaValue[]) => LuaGenerator;
}

/**
 * A resumable call. Each step receives the arguments of `resume` and produces the yielded values.
 */
export interface LuaGenerator
  extends Iterator<readonly LuaValue[], LuaResults, readonly LuaValue[]> {
  [Symbol.iterator](): LuaGenerator;
}

/** An opaque value that scripts can only pass around, such as `cjson.null`. */
export class Userdata {
  readonly address: number;
  constructor(address: number) {
    this.address = address;
  }
}

/** The empty result list. */
export const none: readonly LuaValue[] = Object.freeze([]);

export function isResultList(results: LuaResults): results is readonly LuaValue[] {
  return Array.isArray(results);
}

export function first(results: LuaResults): LuaValue {
  return typeof results === 'object' && isResultList(results) ? results[0] : results;
}

export function all(results: LuaResults): readonly LuaValue[] {
  return typeof results === 'object' && isResultList(results) ? results : [results];
}

export function isTruthy(value: LuaValue): boolean {
  return value !== undefined && value !== false;
}

/** Returns the type name that Lua's `type` function reports. */
export function typeName(value: LuaValue): string {
  if (value === undefined) return 'nil';
  if (typeof value !== 'object') return typeof value;
  if (value instanceof Userdata) return 'userdata';
  return value instanceof Thread ? 'thread' : 'table';
}

const stepsPerError = 200;

/**
 * An error that scripts can catch. It does not extend `Error`, to avoid capturing a second stack
 * trace.
 */
export class LuaError {
  readonly value: LuaValue;
  /**
   * Source location reported for an uncaught error, or undefined if it was raised outside script
   * code.
   */
  readonly origin: string | undefined;

  constructor(value: LuaValue, origin = formatFrameOrigin(captureLuaStack()[0])) {
    this.value = value;
    this.origin = origin;
    spendFuel(stepsPerError);
  }
}

/**
 * Raises an error using an already captured stack, since capturing is the main cost of an error.
 */
export function failAt(frames: readonly LuaStackFrame[], message: string, level = 1): never {
  throw new LuaError(errorPositionPrefix(level, frames) + message, formatFrameOrigin(frames[0]));
}

/**
 * Raises an error from a Lua operator. The message includes the source position if the operation is
 * in script code.
 */
export function failOperation(
  message: string,
  frames: readonly LuaStackFrame[] = captureLuaStack(),
): never {
  if (currentOperatorSite(frames) !== undefined) failAt(frames, message);
  throw new LuaError(message, formatFrameOrigin(frames[0]));
}

/** Up to this many keys, a linear search is faster than a `Map`. */
const maxLinearSearchKeys = 8;
const comparisonBytes = 1024;
const shortChars = 1000;

/**
 * A Lua table: a list for the keys 1, 2, 3, ... and entries for all other keys. A few entries are
 * searched linearly; more get an index. A key set to nil keeps its position until new keys need the
 * space, so a loop may clear keys while iterating.
 *
 * Lua's internal layout is observable only through iteration order and the length of a list with
 * holes. It is therefore computed lazily from the insertion order, and maintained from then on. It
 * must be computed before any change that the insertion order cannot reproduce: clearing an entry,
 * or mixing list items with entries.
 */
export class Table {
  /** `list[n - 1]` holds `t[n]`. The list may contain nils. */
  readonly list: LuaValue[];
  /** The keys outside the list, in insertion order. */
  keys: LuaValue[] = none as LuaValue[];
  #values: LuaValue[] = none as LuaValue[];
  #index: Map<LuaValue, number> | undefined;
  metatable: Table | undefined = undefined;
  /** True if scripts may not modify the table. */
  isReadOnly = false;
  /** True if the list has holes or there are integer keys beyond it. Undefined until computed. */
  #isSparse: boolean | undefined;
  /** Initial array and hash sizes for the layout, used until it has been computed. */
  #slots: number;
  readonly #nodes: number;
  #layout: TableLayout<LuaValue> | undefined;

  /** `nodes` is the number of hash entries that Lua would preallocate. */
  constructor(list: LuaValue[] = [], nodes = 0) {
    this.list = list;
    this.#slots = list.length;
    this.#nodes = nodes;
  }

  /** Creates a table with the layout that Lua would have after appending the items one by one. */
  static fromItems(items: LuaValue[]): Table {
    if (items.includes(undefined)) {
      const table = new Table();
      for (const [at, item] of items.entries()) table.set(at + 1, item);
      return table;
    }
    const table = new Table(items);
    table.#slots = slotsUpTo(items.length);
    return table;
  }

  get(key: LuaValue): LuaValue {
    if (typeof key === 'number') {
      const { list } = this;
      if ((key | 0) === key && key > 0 && key <= list.length) return list[key - 1];
    }
    return this.field(key);
  }

  /** Like `get`, but skips the list. Use it for non-numeric keys. */
  field(name: LuaValue): LuaValue {
    const at = this.#find(name);
    return at < 0 ? undefined : this.#values[at];
  }

  set(key: LuaValue, value: LuaValue): void {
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

  /**
   * Returns a border: an n for which `t[n]` is set and `t[n + 1]` is nil. If there are several, it
   * picks the same one as Lua.
   */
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

  /**
   * True if the table has only ever had the keys 1 to n, so items can be moved directly within
   * `list`.
   */
  get isPlainList(): boolean {
    return this.#layout === undefined && this.keys.length === 0 && !this.#hasHoles();
  }

  /** Size of the array part, which iteration visits first. */
  get itemsEnd(): number {
    return this.#layout?.slots ?? Math.max(this.#slots, this.list.length);
  }

  /** Keys of the hash part, which iteration visits after the array part. */
  get nodes(): readonly LuaValue[] {
    return this.#layout?.keys ?? this.keys;
  }

  /**
   * Returns a key's 1-based position in iteration order, 0 for nil, or -1 if the key does not
   * exist.
   */
  positionOf(key: LuaValue): number {
    if (this.keys.length > 1) this.#ensureLayout();
    if (key === undefined) return 0;
    if (isArrayIndex(key) && key <= this.itemsEnd) return key;
    const at = this.#layout ? this.#layout.nodeOf(key) : this.keys.indexOf(key);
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

  #append(value: LuaValue): void {
    const { list } = this;
    if (value === undefined) {
      this.#put(list.length + 1, undefined);
      return;
    }
    if (list.length >= maxTableEntries) failOperation(markExhausted(outOfMemoryMessage));
    if (list.length >= this.#slots) this.#makeSlot(list.length + 1);
    list.push(value);
    if (this.keys.length > 0) this.#migrateToList();
  }

  #makeSlot(key: number): void {
    const hasNodes = this.#nodes > 0 || this.keys.length > 0;
    if (hasNodes || this.#layout || this.#hasHoles()) this.#ensureLayout().insert(key, this);
    else this.#slots = slotsUpTo(key);
  }

  /** Moves entries whose keys directly follow the list into the list. */
  #migrateToList(): void {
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

  #put(key: LuaValue, value: LuaValue): void {
    const at = this.#find(key);
    if (at < 0) {
      // Lua allocates a node even when the key is set to nil.
      if (value === undefined) this.#ensureLayout().insert(key, this);
      else this.#insert(key, value);
      return;
    }
    // The node of a cleared key may have been reused for another key.
    if (this.#values[at] === undefined) this.#ensureLayout().insert(key, this);
    else if (value === undefined) this.#ensureLayout();
    this.#values[at] = value;
  }

  #insert(key: LuaValue, value: LuaValue): void {
    const isItem = isArrayIndex(key);
    if (this.#layout || this.#slots > 0 || isItem) this.#ensureLayout().insert(key, this);
    if (isItem) this.#isSparse = true;
    if (this.keys.length === 0) {
      this.keys = [key];
      this.#values = [value];
      return;
    }
    if (this.keys.length >= maxLinearSearchKeys) this.#compact();
    this.#index?.set(key, this.keys.length);
    this.keys.push(key);
    this.#values.push(value);
  }

  #ensureLayout(): TableLayout<LuaValue> {
    if (this.#layout === undefined) {
      this.#layout = new TableLayout(this.#slots, this.#nodes, this.keys);
      this.#slots = 0;
    }
    return this.#layout;
  }

  /** Drops cleared entries once they make up half of the total, and builds the index if needed. */
  #compact(): void {
    const { keys } = this;
    const values = this.#values;
    const isPower = (keys.length & (keys.length - 1)) === 0;
    if (this.#index !== undefined && !isPower) return;
    if (keys.length >= maxTableEntries) failOperation(markExhausted(outOfMemoryMessage));
    const live = keys.filter((_, at) => values[at] !== undefined);
    if (live.length <= keys.length / 2) {
      this.#values = values.filter((value) => value !== undefined);
      this.keys = live;
      this.#index = undefined;
    }
    if (this.#index === undefined && this.keys.length >= maxLinearSearchKeys) {
      this.#index = new Map(this.keys.map((known, at) => [known, at]));
    }
  }

  #find(key: LuaValue): number {
    const { keys } = this;
    const index = this.#index;
    if (typeof key === 'string' && key.length > shortChars) {
      const isHashed = index !== undefined && key.length <= maxHashedChars;
      spendFuelForBytes(isHashed ? key.length : keys.length * comparisonBytes + key.length);
    }
    if (index !== undefined) return index.get(key) ?? -1;
    for (let at = 0; at < keys.length; at += 1) if (keys[at] === key) return at;
    return -1;
  }
}

/** Returns the array capacity that Lua allocates for a list that grows to `length`. */
function slotsUpTo(length: number): number {
  return length === 0 ? 0 : 2 ** Math.ceil(Math.log2(length));
}
