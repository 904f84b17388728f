/** Iterators for `for ... in`. Tables are traversed directly, without a Lua call per iteration. */
import { callable, enter, leave } from './call.ts';
import { failType } from './failure.ts';
import { step } from './machine.ts';
import { failOperation, isList, type LuaFunction, none, Table, type Value } from './value.ts';

/** Stack cost of calling an iterator function, in words. */
const wordsPerStep = 30;

/** A loop iterator: `next` advances it and stores the current key and value. */
export interface Traversal {
  key: Value;
  value: Value;
  /** All values of the current iteration, for loops with more than two variables. */
  readonly values: readonly Value[];
  next(): boolean;
}

/** Implements iteration with `pairs`. */
class Pairs implements Traversal {
  key: Value = undefined;
  value: Value = undefined;
  readonly #table: Table;
  #itemsEnd = 0;
  #nodes: readonly Value[] = none;
  #place = 0;

  /** Starts after `key`, or at the beginning if `key` is nil. */
  constructor(table: Table, key: Value) {
    this.#table = table;
    this.#goBehind(key);
  }

  get values(): readonly Value[] {
    return [this.key, this.value];
  }

  next(): boolean {
    const table = this.#table;
    const { list } = table;
    const isSame = table.itemsEnd === this.#itemsEnd && table.nodes === this.#nodes;
    if (!isSame) this.#goBehind(this.key);
    while (this.#place < this.#itemsEnd) {
      const at = this.#place;
      this.#place += 1;
      this.value = at < list.length ? list[at] : table.get(at + 1);
      if (this.value !== undefined) {
        this.key = at + 1;
        return true;
      }
      step();
    }
    while (this.#place < this.#itemsEnd + this.#nodes.length) {
      this.key = this.#nodes[this.#place - this.#itemsEnd];
      this.#place += 1;
      this.value = table.get(this.key);
      if (this.value !== undefined) return true;
      step();
    }
    return false;
  }

  /** Positions the iterator after `key`. Also used when the loop body has caused a rehash. */
  #goBehind(key: Value): void {
    const table = this.#table;
    this.#place = table.placeOf(key);
    this.#itemsEnd = table.itemsEnd;
    this.#nodes = table.nodes;
    if (this.#place < 0) failOperation("invalid key to 'next'");
  }
}

/** Implements iteration with `ipairs`. */
class Items implements Traversal {
  key = 0;
  value: Value = undefined;
  readonly #table: Table;

  constructor(table: Table) {
    this.#table = table;
  }

  get values(): readonly Value[] {
    return [this.key, this.value];
  }

  next(): boolean {
    const { list } = this.#table;
    this.value = this.key < list.length ? list[this.key] : this.#table.get(this.key + 1);
    this.key += 1;
    return this.value !== undefined;
  }
}

/**
 * The generic protocol: calls an iterator function with its state and the previous control value.
 */
class Steps implements Traversal {
  key: Value;
  value: Value = undefined;
  values: readonly Value[] = none;
  readonly #next: LuaFunction;
  readonly #state: Value;

  constructor(next: LuaFunction, state: Value, key: Value) {
    this.#next = next;
    this.#state = state;
    this.key = key;
  }

  next(): boolean {
    const next = this.#next;
    enter(wordsPerStep);
    const results = next(this.#state, this.key);
    leave(wordsPerStep);
    if (typeof results === 'object' && isList(results)) {
      this.key = results[0];
      this.value = results[1];
      this.values = results;
    } else {
      this.key = results;
      this.value = undefined;
      this.values = none;
    }
    return this.key !== undefined;
  }
}

export function pairsOf(table: Value): Traversal {
  return new Pairs(table instanceof Table ? table : failType(1, 'table', table), undefined);
}

export function itemsOf(table: Value): Traversal {
  return new Items(table instanceof Table ? table : failType(1, 'table', table));
}

export const next: LuaFunction = (table, key) => {
  if (!(table instanceof Table)) return failType(1, 'table', table);
  step();
  const steps = new Pairs(table, key);
  return steps.next() ? [steps.key, steps.value] : undefined;
};

/**
 * Creates an iterator from the three values of a generic `for`: function, state and initial control
 * value.
 */
export function stepsOf(callee: Value, state: Value, key: Value): Traversal {
  if (callee === next && key === undefined && state instanceof Table)
    return new Pairs(state, undefined);
  return new Steps(callable(callee), state, key);
}
