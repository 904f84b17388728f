/** Lua's `table` library. */
import { markSingleResult } from '../compiler/constants.ts';
import { invoke } from '../values/call.ts';
import { failMemory, raiseLuaError } from '../values/errors.ts';
import {
  maxLuaStringBytes,
  spendFuel,
  spendFuelForBytes,
  spendOneFuel,
} from '../values/machine.ts';
import { isStringLike, toLuaString } from '../values/numbers.ts';
import { iteratePairs } from '../values/traversal.ts';
import type { Table } from '../values/value.ts';
import { first, type LuaResults, type LuaValue, none, typeName } from '../values/value.ts';
import {
  functionArgument,
  intArgument,
  stringArgument,
  tableArgument,
  writableTableArgument,
} from './arguments.ts';
import { sort } from './sort.ts';

/** Number of array elements that can be shifted for one unit of fuel. */
const movedPerStep = 8;

function concat(list: LuaValue, separator: LuaValue, from: LuaValue, to: LuaValue): string {
  const between = separator === undefined ? '' : stringArgument(separator, 2);
  const table = tableArgument(list, 1);
  const start = from === undefined ? 1 : intArgument(from, 3);
  const end = to === undefined ? table.length : intArgument(to, 4);
  let joined = '';
  for (let at = start; at <= end; at += 1) {
    const value = table.get(at);
    if (!isStringLike(value)) {
      raiseLuaError(`invalid value (${typeName(value)}) at index ${at} in table for 'concat'`);
    }
    joined += at === start ? toLuaString(value) : between + toLuaString(value);
    spendOneFuel();
    if (joined.length > maxLuaStringBytes) failMemory();
  }
  spendFuelForBytes(joined.length);
  return joined;
}

function insert(...args: LuaValue[]): LuaResults {
  const table = writableTableArgument(args[0], 1);
  const end = table.length + 1;
  if (args.length === 2) table.set(end, args[1]);
  else if (args.length === 3) insertAt(table, intArgument(args[1], 2), end, args[2]);
  else raiseLuaError("wrong number of arguments to 'insert'");
  return none;
}

function insertAt(table: Table, pos: number, end: number, value: LuaValue): void {
  const last = Math.max(pos, end);
  const { list } = table;
  if (pos > 0 && pos < last && last <= list.length + 1 && table.isPlainList) {
    spendFuel((last - pos) / movedPerStep);
    table.set(last, list[last - 2]);
    // `splice` is faster than `copyWithin`, which moves elements one at a time.
    list.splice(pos - 1, 0, list.pop());
    table.set(pos, value);
    return;
  }
  for (let at = last; at > pos; at -= 1) {
    spendOneFuel();
    table.set(at, table.get(at - 1));
  }
  table.set(pos, value);
}

function remove(list: LuaValue, position: LuaValue): LuaResults {
  const table = writableTableArgument(list, 1);
  const end = table.length;
  const pos = position === undefined ? end : intArgument(position, 2);
  if (pos < 1 || pos > end) return none;
  const removed = table.get(pos);
  if (end <= table.list.length && table.isPlainList) {
    spendFuel((end - pos) / movedPerStep);
    table.list.push(...table.list.splice(pos - 1, 1));
    table.set(end, undefined);
    return removed;
  }
  for (let at = pos; at < end; at += 1) {
    spendOneFuel();
    table.set(at, table.get(at + 1));
  }
  table.set(end, undefined);
  return removed;
}

function foreach(list: LuaValue, visit: LuaValue): LuaResults {
  const steps = iteratePairs(tableArgument(list, 1));
  const callee = functionArgument(visit, 2);
  while (steps.next()) {
    const result = first(invoke(callee, steps.key, steps.value));
    if (result !== undefined) return result;
  }
  return none;
}

function foreachi(list: LuaValue, visit: LuaValue): LuaResults {
  const table = tableArgument(list, 1);
  const callee = functionArgument(visit, 2);
  const end = table.length;
  for (let at = 1; at <= end; at += 1) {
    const result = first(invoke(callee, at, table.get(at)));
    if (result !== undefined) return result;
  }
  return none;
}

function maxn(list: LuaValue): number {
  let max = 0;
  for (const steps = iteratePairs(tableArgument(list, 1)); steps.next(); spendOneFuel()) {
    if (typeof steps.key === 'number' && steps.key > max) max = steps.key;
  }
  return max;
}

export const table = {
  ...markSingleResult({ concat, maxn, getn: (list: LuaValue) => tableArgument(list, 1).length }),
  insert,
  remove,
  foreach,
  foreachi,
  setn: (list: LuaValue) => {
    tableArgument(list, 1);
    return raiseLuaError("'setn' is obsolete");
  },
  sort: (list: LuaValue, order: LuaValue) => {
    const target = writableTableArgument(list, 1);
    sort(target, order === undefined ? undefined : functionArgument(order, 2));
    return none;
  },
};
