/** Runtime support for compiled scripts. Generated code refers to these functions by name. */
import { callable, callSpread, getMetamethod, overflow } from '../values/call.ts';
import { started, startedSpread, wrapGenerator } from '../values/coroutine.ts';
import { failCall } from '../values/errors.ts';
import { machine, maxDepth, refuel } from '../values/machine.ts';
import { toNumber } from '../values/numbers.ts';
import {
  add,
  concatenate,
  concatenateAll,
  divide,
  equal,
  field,
  greaterOrEqual,
  greaterThan,
  index,
  indexViaMetatable,
  lengthOf,
  lessOrEqual,
  lessThan,
  multiply,
  negate,
  raise,
  remainder,
  setIndex,
  subtract,
} from '../values/operators.ts';
import { iterateGeneric, iterateIpairs, iteratePairs } from '../values/traversal.ts';
import {
  all,
  failOperation,
  first,
  type LuaFunction,
  type LuaResults,
  type LuaValue,
  none,
  Table,
} from '../values/value.ts';

/** Resolves the method for a call of the form `object:name()`. */
function method(object: LuaValue, name: string): LuaFunction {
  const found = object instanceof Table ? field(object, name) : indexViaMetatable(object, name, 0);
  if (typeof found === 'function') return found;
  if (getMetamethod(found, '__call') !== undefined) return callable(found);
  return () => failCall(found);
}

/** Builds a table from a constructor without keys, such as `{a, b, f()}`. */
function listOf(items: LuaValue[], rest: LuaResults): Table {
  for (const value of all(rest)) items.push(value);
  return new Table(items);
}

/**
 * Builds a table from a constructor such as `{a, k = b, c}`. `kinds` has one letter per item that
 * describes its entries in `values`: `i` for a positional value, `k` for a key and then a value,
 * and `l` for a value and then a late-read key. Positional items override explicit keys with the
 * same index.
 */
function tableOf(kinds: string, values: readonly LuaValue[], rest: LuaResults): Table {
  const items: LuaValue[] = [];
  const entries: LuaValue[] = [];
  for (let at = 0, kind = 0; kind < kinds.length; kind += 1) {
    if (kinds[kind] === 'i') items.push(values[at]);
    else if (kinds[kind] === 'k') entries.push(values[at], values[at + 1]);
    else entries.push(values[at + 1], values[at]);
    at += kinds[kind] === 'i' ? 1 : 2;
  }
  items.push(...all(rest));
  const { length } = items;
  const table = new Table(items, entries.length / 2);
  for (let at = 0; at < entries.length; at += 2) {
    const key = entries[at];
    const isItem = typeof key === 'number' && key >= 1 && key <= length;
    if (!isItem || !Number.isInteger(key)) table.set(key, entries[at + 1]);
  }
  return table;
}

/** Builds the Lua 5.0-style `arg` table of a vararg function. */
function argOf(rest: readonly LuaValue[]): Table {
  const table = new Table([...rest]);
  table.set('n', rest.length);
  return table;
}

function loopNumber(value: LuaValue, what: string): number {
  return toNumber(value) ?? failOperation(`'for' ${what} must be a number`);
}

export const operations = {
  m: machine,
  depthMax: maxDepth,
  Table,
  add,
  all,
  argOf,
  callSpread,
  callable,
  concatenate,
  concatenateAll,
  divide,
  equal,
  field,
  first,
  greaterOrEqual,
  greaterThan,
  index,
  iterateIpairs,
  lengthOf,
  lessOrEqual,
  lessThan,
  listOf,
  loopNumber,
  method,
  multiply,
  negate,
  none,
  overflow,
  iteratePairs,
  wrapGenerator,
  raise,
  refuel,
  remainder,
  setIndex,
  started,
  startedSpread,
  iterateGeneric,
  subtract,
  tableOf,
};
