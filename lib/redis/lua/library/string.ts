/** Lua's `string` library. */
import { markSingleResult } from '../compiler/constants.ts';
import { failArgument, failMemory, raiseLuaError } from '../values/errors.ts';
import { bytesToLuaString, luaStringToBytes } from '../values/latin1.ts';
import { maxLuaStringBytes, spendFuel, spendFuelForBytes } from '../values/machine.ts';
import { type LuaResults, type LuaValue, none } from '../values/value.ts';
import { functionArgument, intArgument, integerArgument, stringArgument } from './arguments.ts';
import { maxResults } from './base.ts';
import { replaceInSlices } from './replace-in-slices.ts';
import { format } from './string-format.ts';
import { stringSearchFunctions } from './string-search.ts';

/**
 * Lua changes the case of ASCII letters only, whereas JavaScript would also convert some of these
 * bytes.
 */
const nonAscii = /[\x80-\xff]/;

function changeCase(text: string, isUpper: boolean): string {
  spendFuelForBytes(2 * text.length);
  const change = (part: string) => (isUpper ? part.toUpperCase() : part.toLowerCase());
  return nonAscii.test(text) ? replaceInSlices(text, /[A-Za-z]+/g, change) : change(text);
}

/**
 * Converts inclusive Lua positions (1-based, or negative from the end) to a zero-based half-open
 * range.
 */
function rangeOf(length: number, from: number, to: number): [start: number, end: number] {
  const start = from < 0 ? Math.max(length + from + 1, 1) : Math.max(from, 1);
  const end = to < 0 ? length + to + 1 : Math.min(to, length);
  return [start - 1, end];
}

function sub(text: LuaValue, from: LuaValue, to: LuaValue): string {
  const whole = stringArgument(text, 1);
  const first = integerArgument(from, 2);
  const last = to === undefined ? -1 : integerArgument(to, 3);
  const [start, end] = rangeOf(whole.length, first, last);
  return start < end ? whole.slice(start, end) : '';
}

function rep(text: LuaValue, count: LuaValue): string {
  const part = stringArgument(text, 1);
  const times = intArgument(count, 2);
  if (times <= 0 || part === '') return '';
  if (times * part.length > maxLuaStringBytes) failMemory();
  spendFuelForBytes(times * part.length);
  return part.repeat(times);
}

function reverse(text: LuaValue): string {
  const whole = stringArgument(text, 1);
  spendFuelForBytes(8 * whole.length);
  return bytesToLuaString(luaStringToBytes(whole).reverse());
}

function char(...codes: LuaValue[]): string {
  spendFuel(codes.length);
  return String.fromCharCode(
    ...codes.map((value, at) => {
      const code = intArgument(value, at + 1);
      return code >= 0 && code < 256 ? code : failArgument(at + 1, 'invalid value');
    }),
  );
}

function byte(text: LuaValue, from: LuaValue, to: LuaValue): LuaResults {
  const whole = stringArgument(text, 1);
  const first = from === undefined ? 1 : integerArgument(from, 2);
  const pos = first < 0 ? Math.max(whole.length + first + 1, 0) : first;
  const last = to === undefined ? pos : integerArgument(to, 3);
  const [start, end] = rangeOf(whole.length, pos, last);
  if (end - start === 1) return whole.charCodeAt(start);
  if (start >= end) return none;
  if (end - start > maxResults) raiseLuaError('string slice too long');
  spendFuel(end - start);
  return Array.from({ length: end - start }, (_, at) => whole.charCodeAt(start + at));
}

export const text = {
  ...markSingleResult({
    format,
    sub,
    rep,
    reverse,
    char,
    len: (value: LuaValue) => stringArgument(value, 1).length,
    lower: (value: LuaValue) => changeCase(stringArgument(value, 1), false),
    upper: (value: LuaValue) => changeCase(stringArgument(value, 1), true),
    dump: (value: LuaValue) => {
      functionArgument(value, 1);
      return raiseLuaError('unable to dump given function');
    },
  }),
  ...stringSearchFunctions,
  byte,
};
