/** Lua's base library of global functions. */
import { markSingleResult } from '../compiler/constants.ts';
import { getMetamethod, invoke, metatableOf } from '../values/call.ts';
import { failArgument, raiseLuaError, toLuaError } from '../values/errors.ts';
import { machine, spendFuel, spendOneFuel } from '../values/machine.ts';
import { formatLuaNumber, isStringLike, toLuaString, toNumber } from '../values/numbers.ts';
import { equal, failReadOnly, index } from '../values/operators.ts';
import { next } from '../values/traversal.ts';
import {
  first,
  isResultList,
  isTruthy,
  LuaError,
  type LuaFunction,
  type LuaResults,
  type LuaValue,
  none,
  Table,
  typeName,
  Userdata,
} from '../values/value.ts';
import { intArgument, requireArgument, stringArgument, tableArgument } from './arguments.ts';

/** Maximum number of return values, matching Lua's stack limit. */
export const maxResults = 8000;

const firstAddress = 0x7f0000000020;

/** Assigns fake addresses on demand, so that `tostring` is deterministic across runs. */
function addressOf(value: object): string {
  machine.addresses ??= new Map();
  const { addresses } = machine;
  const address = addresses.get(value) ?? `0x${(firstAddress + 32 * addresses.size).toString(16)}`;
  addresses.set(value, address);
  return address;
}

function toText(value: LuaValue): LuaValue {
  if (typeof value === 'string') return value;
  if (typeof value === 'number') return formatLuaNumber(value);
  const method = getMetamethod(value, '__tostring');
  if (method !== undefined) return first(invoke(method, value));
  if (value instanceof Userdata && value.address === 0) return 'userdata: (nil)';
  if (typeof value !== 'object' && typeof value !== 'function') return `${value ?? 'nil'}`;
  return `${typeName(value)}: ${addressOf(value)}`;
}

function successResults(results: LuaResults): readonly LuaValue[] {
  return isResultList(results) ? [true, ...results] : [true, results];
}

/** As in Redis, an error table with an `err` field is reduced to its message. */
const pcall: LuaFunction = (...args) => {
  const { depth } = machine;
  if (args.length === 0) return [false, 'attempt to call a boolean value'];
  const [callee, ...rest] = args;
  try {
    return successResults(invoke(callee, ...rest));
  } catch (error) {
    const { value } = toLuaError(error);
    machine.depth = depth;
    const message = value instanceof Table ? index(value, 'err') : undefined;
    return [false, isStringLike(message) ? message : value];
  }
};

const xpcall: LuaFunction = (...args) => {
  const { depth } = machine;
  requireArgument(args, 2);
  const [callee, handler] = args;
  try {
    return successResults(invoke(callee));
  } catch (error) {
    const { value } = toLuaError(error);
    machine.depth = depth;
    return [false, runErrorHandler(handler, value)];
  }
};

/** Maximum number of times a failing `xpcall` handler is called with its own error. */
const maxHandlerCalls = 200;

function runErrorHandler(handler: LuaValue, thrown: LuaValue): LuaValue {
  const { depth } = machine;
  let value = thrown;
  for (let count = 0; count < maxHandlerCalls; count += 1) {
    try {
      return first(invoke(handler, value));
    } catch (error) {
      ({ value } = toLuaError(error));
      machine.depth = depth;
    }
  }
  return 'error in error handling';
}

const error: LuaFunction = (value, level) => {
  const at = level === undefined ? 1 : intArgument(level, 2);
  if (isStringLike(value) && at > 0) raiseLuaError(toLuaString(value), at);
  throw new LuaError(value);
};

function assert(...args: LuaValue[]): LuaResults {
  requireArgument(args, 1);
  const [value, message] = args;
  if (isTruthy(value)) return args;
  return raiseLuaError(message === undefined ? 'assertion failed!' : stringArgument(message, 2));
}

const select: LuaFunction = (which, ...args) => {
  if (typeof which === 'string' && which.startsWith('#')) return args.length;
  const number = intArgument(which, 1);
  if (number < 0 ? -number > args.length : number === 0) failArgument(1, 'index out of range');
  return number < 0 ? args.slice(number) : args.slice(number - 1);
};

const unpack: LuaFunction = (list, from, to) => {
  const table = tableArgument(list, 1);
  const start = from === undefined ? 1 : intArgument(from, 2);
  const end = to === undefined ? table.length : intArgument(to, 3);
  if (start > end) return none;
  if (end - start >= maxResults) raiseLuaError('too many results to unpack');
  spendFuel((end - start) >> 2);
  if (start > 0 && end <= table.list.length) return table.list.slice(start - 1, end);
  return Array.from({ length: end - start + 1 }, (_, at) => table.get(start + at));
};

const digits = '0123456789abcdefghijklmnopqrstuvwxyz';

/**
 * Parses like strtoul: optional surrounding whitespace, an optional sign, an optional 0x in base
 * 16, and digits.
 */
function parseInBase(text: string, base: number): number | undefined {
  spendFuel(text.length);
  const [, sign, body = ''] = /^[ \t-\r]*([+-]?)(\w+)[ \t-\r]*$/.exec(text) ?? [];
  const rest = base === 16 ? body.replace(/^0x(?=.)/i, '') : body;
  let value = rest === '' ? undefined : 0;
  for (const char of rest.toLowerCase()) {
    const digit = digits.indexOf(char);
    if (value === undefined || digit < 0 || digit >= base) return undefined;
    spendOneFuel();
    value = value * base + digit;
  }
  if (value === undefined) return undefined;
  if (value >= 2 ** 64) return 2 ** 64;
  return sign === '-' && value > 0 ? 2 ** 64 - value : value;
}

const tonumber: LuaFunction = (...args) => {
  const [value, base] = args;
  const radix = base === undefined ? 10 : intArgument(base, 2);
  if (radix === 10) {
    if (value === undefined) requireArgument(args, 1);
    return toNumber(value);
  }
  const text = stringArgument(value, 1);
  if (radix < 2 || radix > 36) failArgument(2, 'base out of range');
  return parseInBase(text, radix);
};

const getmetatable: LuaFunction = (...args) => {
  requireArgument(args, 1);
  const metatable = metatableOf(args[0]);
  return metatable?.field('__metatable') ?? metatable;
};

const setmetatable: LuaFunction = (target, metatable) => {
  const table = tableArgument(target, 1);
  const isNil = metatable === undefined;
  if (!isNil && !(metatable instanceof Table)) failArgument(2, 'nil or table expected');
  if (getMetamethod(table, '__metatable') !== undefined)
    raiseLuaError('cannot change a protected metatable');
  if (table.isReadOnly) failReadOnly();
  table.metatable = isNil ? undefined : (metatable as Table);
  return table;
};

const ipairsStep: LuaFunction = (list, at) => {
  const number = intArgument(at, 2) + 1;
  const value = tableArgument(list, 1).get(number);
  return value === undefined ? none : [number, value];
};

/**
 * Fixed memory usage reported to scripts, in kilobytes, so that they cannot depend on the real
 * value.
 */
const memoryInUse = 100;

export const base = {
  ...markSingleResult({
    type: (...args: LuaValue[]) => {
      requireArgument(args, 1);
      return typeName(args[0]);
    },
    tostring: (...args: LuaValue[]) => {
      requireArgument(args, 1);
      return toText(args[0]);
    },
    tonumber,
    getmetatable,
    setmetatable,
    rawget: (...args: LuaValue[]) => {
      const table = tableArgument(args[0], 1);
      requireArgument(args, 2);
      return table.get(args[1]);
    },
    rawset: (...args: LuaValue[]) => {
      const table = tableArgument(args[0], 1);
      requireArgument(args, 3);
      if (table.isReadOnly) failReadOnly();
      table.set(args[1], args[2]);
      return table;
    },
    rawequal: (...args: LuaValue[]) => {
      requireArgument(args, 2);
      const [a, b] = args;
      return typeof a === 'string' ? equal(a, b) : a === b;
    },
    collectgarbage: (option: LuaValue) => (option === 'count' ? memoryInUse : 0),
    gcinfo: () => memoryInUse,
  }),
  _VERSION: 'Lua 5.1',
  assert,
  error,
  ipairs: (list: LuaValue) => [ipairsStep, tableArgument(list, 1), 0],
  next,
  pairs: (table: LuaValue) => [next, tableArgument(table, 1), undefined],
  pcall,
  select,
  unpack,
  xpcall,
};
