/** Lua's `table` library. */
import { single } from '../compiler/constants.ts';
import { invoke } from '../values/call.ts';
import { fail, failMemory } from '../values/failure.ts';
import { spend, spendBytes, step, stringBytesMax } from '../values/machine.ts';
import { isText, textOf } from '../values/numbers.ts';
import { pairsOf } from '../values/traversal.ts';
import type { Table } from '../values/value.ts';
import { first, none, type Results, typeName, type Value } from '../values/value.ts';
import {
  functionArgument,
  intArgument,
  openTableArgument,
  stringArgument,
  tableArgument,
} from './arguments.ts';
import { sort } from './sort.ts';

/** Number of array elements that can be shifted for one unit of fuel. */
const movedPerStep = 8;

function concat(list: Value, separator: Value, from: Value, to: Value): string {
  const between = separator === undefined ? '' : stringArgument(separator, 2);
  const table = tableArgument(list, 1);
  const start = from === undefined ? 1 : intArgument(from, 3);
  const end = to === undefined ? table.length : intArgument(to, 4);
  let joined = '';
  for (let at = start; at <= end; at += 1) {
    const value = table.get(at);
    if (!isText(value)) {
      fail(`invalid value (${typeName(value)}) at index ${at} in table for 'concat'`);
    }
    joined += at === start ? textOf(value) : between + textOf(value);
    step();
    if (joined.length > stringBytesMax) failMemory();
  }
  spendBytes(joined.length);
  return joined;
}

function insert(...args: Value[]): Results {
  const table = openTableArgument(args[0], 1);
  const end = table.length + 1;
  if (args.length === 2) table.set(end, args[1]);
  else if (args.length === 3) insertAt(table, intArgument(args[1], 2), end, args[2]);
  else fail("wrong number of arguments to 'insert'");
  return none;
}

function insertAt(table: Table, place: number, end: number, value: Value): void {
  const last = Math.max(place, end);
  const { list } = table;
  if (place > 0 && place < last && last <= list.length + 1 && table.isPlainList) {
    spend((last - place) / movedPerStep);
    table.set(last, list[last - 2]);
    // `splice` is faster than `copyWithin`, which moves elements one at a time.
    list.splice(place - 1, 0, list.pop());
    table.set(place, value);
    return;
  }
  for (let at = last; at > place; at -= 1) {
    step();
    table.set(at, table.get(at - 1));
  }
  table.set(place, value);
}

function remove(list: Value, position: Value): Results {
  const table = openTableArgument(list, 1);
  const end = table.length;
  const place = position === undefined ? end : intArgument(position, 2);
  if (place < 1 || place > end) return none;
  const removed = table.get(place);
  if (end <= table.list.length && table.isPlainList) {
    spend((end - place) / movedPerStep);
    table.list.push(...table.list.splice(place - 1, 1));
    table.set(end, undefined);
    return removed;
  }
  for (let at = place; at < end; at += 1) {
    step();
    table.set(at, table.get(at + 1));
  }
  table.set(end, undefined);
  return removed;
}

function foreach(list: Value, visit: Value): Results {
  const steps = pairsOf(tableArgument(list, 1));
  const callee = functionArgument(visit, 2);
  while (steps.next()) {
    const result = first(invoke(callee, steps.key, steps.value));
    if (result !== undefined) return result;
  }
  return none;
}

function foreachi(list: Value, visit: Value): Results {
  const table = tableArgument(list, 1);
  const callee = functionArgument(visit, 2);
  const end = table.length;
  for (let at = 1; at <= end; at += 1) {
    const result = first(invoke(callee, at, table.get(at)));
    if (result !== undefined) return result;
  }
  return none;
}

function maxn(list: Value): number {
  let most = 0;
  for (const steps = pairsOf(tableArgument(list, 1)); steps.next(); step()) {
    if (typeof steps.key === 'number' && steps.key > most) most = steps.key;
  }
  return most;
}

export const table = {
  ...single({ concat, maxn, getn: (list: Value) => tableArgument(list, 1).length }),
  insert,
  remove,
  foreach,
  foreachi,
  setn: (list: Value) => {
    tableArgument(list, 1);
    return fail("'setn' is obsolete");
  },
  sort: (list: Value, order: Value) => {
    const target = openTableArgument(list, 1);
    sort(target, order === undefined ? undefined : functionArgument(order, 2));
    return none;
  },
};
