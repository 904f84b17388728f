/**
 * Implements table.sort with Lua's own quicksort, so that comparators see the same calls and equal
 * elements end up in the same order.
 */
import { enter, invoke, leave } from '../values/call.ts';
import { fail } from '../values/failure.ts';
import { spend } from '../values/machine.ts';
import { lessThan } from '../values/operators.ts';
import type { Table } from '../values/value.ts';
import { first, isTrue, type LuaFunction, type Value } from '../values/value.ts';

const wordsPerSort = 400;

export function sort(table: Table, order: LuaFunction | undefined): void {
  const count = table.length;
  spend(count);
  const items = Array.from({ length: count }, (_, at) => table.get(at + 1));
  const isLess = order ? (a: Value, b: Value) => isTrue(first(invoke(order, a, b))) : lessThan;
  try {
    enter(wordsPerSort);
    new Sorting(items, isLess).sort(0, count - 1);
    leave(wordsPerSort);
  } finally {
    for (const [at, value] of items.entries()) table.set(at + 1, value);
  }
}

class Sorting {
  readonly #items: Value[];
  readonly #isLess: (a: Value, b: Value) => boolean;

  constructor(items: Value[], isLess: (a: Value, b: Value) => boolean) {
    this.#items = items;
    this.#isLess = isLess;
  }

  sort(from: number, to: number): void {
    let low = from;
    let high = to;
    while (low < high) {
      this.#order(low, high);
      if (high - low === 1) return;
      const middle = (low + high + 2) >> 1;
      const at = middle - 1;
      if (!this.#order(low, at)) this.#order(at, high);
      if (high - low === 2) return;
      const border = this.#partition(low, high, at);
      // Recurse into the smaller side to bound the stack depth.
      if (border - low < high - border) {
        this.sort(low, border - 1);
        low = border + 1;
      } else {
        this.sort(border + 1, high);
        high = border - 1;
      }
    }
  }

  /** Swaps two items if they are out of order. Returns true if it swapped them. */
  #order(low: number, high: number): boolean {
    const isWrong = this.#isLess(this.#items[high], this.#items[low]);
    if (isWrong) this.#swap(low, high);
    return isWrong;
  }

  /** Partitions the range around the pivot and returns the pivot's final index. */
  #partition(low: number, high: number, middle: number): number {
    spend(high - low);
    const pivot = this.#items[middle];
    this.#swap(middle, high - 1);
    let up = low;
    let down = high - 1;
    for (;;) {
      for (up += 1; this.#isLess(this.#items[up], pivot); up += 1) {
        if (up > high) fail('invalid order function for sorting');
      }
      for (down -= 1; this.#isLess(pivot, this.#items[down]); down -= 1) {
        if (down < low) fail('invalid order function for sorting');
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
