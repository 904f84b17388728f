/**
 * Implements table.sort with Lua's own quicksort, so that comparators see the same calls and equal
 * elements end up in the same order.
 */
import { invoke, releaseStack, reserveStack } from '../values/call.ts';
import { raiseLuaError } from '../values/errors.ts';
import { spendFuel } from '../values/machine.ts';
import { lessThan } from '../values/operators.ts';
import type { Table } from '../values/value.ts';
import { first, isTruthy, type LuaFunction, type LuaValue } from '../values/value.ts';

const wordsPerSort = 400;

export function sort(table: Table, order: LuaFunction | undefined): void {
  const count = table.length;
  spendFuel(count);
  const items = Array.from({ length: count }, (_, at) => table.get(at + 1));
  const isLess = order
    ? (a: LuaValue, b: LuaValue) => isTruthy(first(invoke(order, a, b)))
    : lessThan;
  try {
    reserveStack(wordsPerSort);
    new QuickSort(items, isLess).sort(0, count - 1);
    releaseStack(wordsPerSort);
  } finally {
    for (const [at, value] of items.entries()) table.set(at + 1, value);
  }
}

class QuickSort {
  readonly #items: LuaValue[];
  readonly #isLess: (a: LuaValue, b: LuaValue) => boolean;

  constructor(items: LuaValue[], isLess: (a: LuaValue, b: LuaValue) => boolean) {
    this.#items = items;
    this.#isLess = isLess;
  }

  sort(from: number, to: number): void {
    let low = from;
    let high = to;
    while (low < high) {
      this.#sortPair(low, high);
      if (high - low === 1) return;
      const middle = (low + high + 2) >> 1;
      const at = middle - 1;
      if (!this.#sortPair(low, at)) this.#sortPair(at, high);
      if (high - low === 2) return;
      const pivotIndex = this.#partition(low, high, at);
      // Recurse into the smaller side to bound the stack depth.
      if (pivotIndex - low < high - pivotIndex) {
        this.sort(low, pivotIndex - 1);
        low = pivotIndex + 1;
      } else {
        this.sort(pivotIndex + 1, high);
        high = pivotIndex - 1;
      }
    }
  }

  /** Swaps two items if they are out of order. Returns true if it swapped them. */
  #sortPair(low: number, high: number): boolean {
    const isOutOfOrder = this.#isLess(this.#items[high], this.#items[low]);
    if (isOutOfOrder) this.#swap(low, high);
    return isOutOfOrder;
  }

  /** Partitions the range around the pivot and returns the pivot's final index. */
  #partition(low: number, high: number, middle: number): number {
    spendFuel(high - low);
    const pivot = this.#items[middle];
    this.#swap(middle, high - 1);
    let up = low;
    let down = high - 1;
    for (;;) {
      for (up += 1; this.#isLess(this.#items[up], pivot); up += 1) {
        if (up > high) raiseLuaError('invalid order function for sorting');
      }
      for (down -= 1; this.#isLess(pivot, this.#items[down]); down -= 1) {
        if (down < low) raiseLuaError('invalid order function for sorting');
      }
      if (down < up) break;
      this.#swap(up, down);
    }
    this.#swap(high - 1, up);
    return up;
  }

  #swap(a: number, b: number): void {
    const items = this.#items;
    const value = items[a];
    items[a] = items[b];
    items[b] = value;
  }
}
