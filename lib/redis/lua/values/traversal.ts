/** Iterators for `for ... in`. Tables are traversed directly, without a Lua call per iteration. */
import { callable, releaseStack, reserveStack } from './call.ts';
import { failType } from './errors.ts';
import { spendOneFuel } from './machine.ts';
import {
  failOperation,
  isResultList,
  type LuaFunction,
  type LuaValue,
  none,
  Table,
} from './value.ts';

/** Stack cost of calling an iterator function, in words. */
const wordsPerStep = 30;

/** A loop iterator: `next` advances it and stores the current key and value. */
export interface Traversal {
  key: LuaValue;
  value: LuaValue;
  /** All values of the current iteration, for loops with more than two variables. */
  readonly values: readonly LuaValue[];
  next(): boolean;
}

/** Implements iteration with `pairs`. */
class PairsIterator implements Traversal {
  key: LuaValue = undefined;
  value: LuaValue = undefined;
  readonly #table: Table;
  #itemsEnd = 0;
  #nodes: readonly LuaValue[] = none;
  #position = 0;

  /** Starts after `key`, or at the beginning if `key` is nil. */
  constructor(table: Table, key: LuaValue) {
    this.#table = table;
    this.#seekAfter(key);
  }

  get values(): readonly LuaValue[] {
    return [this.key, this.value];
  }

  next(): boolean {
    const table = this.#table;
    const { list } = table;
    const isSame = table.itemsEnd === this.#itemsEnd && table.nodes === this.#nodes;
    if (!isSame) this.#seekAfter(this.key);
    while (this.#position < this.#itemsEnd) {
      const at = this.#position;
      this.#position += 1;
      this.value = at < list.length ? list[at] : table.get(at + 1);
      if (this.value !== undefined) {
        this.key = at + 1;
        return true;
      }
      spendOneFuel();
    }
    while (this.#position < this.#itemsEnd + this.#nodes.length) {
      this.key = this.#nodes[this.#position - this.#itemsEnd];
      this.#position += 1;
      this.value = table.get(this.key);
      if (this.value !== undefined) return true;
      spendOneFuel();
    }
    return false;
  }

  /** Positions the iterator after `key`. Also used when the loop body has caused a rehash. */
  #seekAfter(key: LuaValue): void {
    const table = this.#table;
    this.#position = table.positionOf(key);
    this.#itemsEnd = table.itemsEnd;
    this.#nodes = table.nodes;
    if (this.#position < 0) failOperation("invalid key to 'next'");
  }
}

/** Implements iteration with `ipairs`. */
class IpairsIterator implements Traversal {
  key = 0;
  value: LuaValue = undefined;
  readonly #table: Table;

  constructor(table: Table) {
    this.#table = table;
  }

  get values(): readonly LuaValue[] {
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
class GenericIterator implements Traversal {
  key: LuaValue;
  value: LuaValue = undefined;
  values: readonly LuaValue[] = none;
  readonly #next: LuaFunction;
  readonly #state: LuaValue;

  constructor(next: LuaFunction, state: LuaValue, key: LuaValue) {
    this.#next = next;
    this.#state = state;
    this.key = key;
  }

  next(): boolean {
    const next = this.#next;
    reserveStack(wordsPerStep);
    const results = next(this.#state, this.key);
    releaseStack(wordsPerStep);
    if (typeof results === 'object' && isResultList(results)) {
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

export function iteratePairs(table: LuaValue): Traversal {
  return new PairsIterator(table instanceof Table ? table : failType(1, 'table', table), undefined);
}

export function iterateIpairs(table: LuaValue): Traversal {
  return new IpairsIterator(table instanceof Table ? table : failType(1, 'table', table));
}

export const next: LuaFunction = (table, key) => {
  if (!(table instanceof Table)) return failType(1, 'table', table);
  spendOneFuel();
  const steps = new PairsIterator(table, key);
  return steps.next() ? [steps.key, steps.value] : undefined;
};

/**
 * Creates an iterator from the three values of a generic `for`: function, state and initial control
 * value.
 */
export function iterateGeneric(callee: LuaValue, state: LuaValue, key: LuaValue): Traversal {
  if (callee === next && key === undefined && state instanceof Table)
    return new PairsIterator(state, undefined);
  return new GenericIterator(callable(callee), state, key);
}
