/** Lua's `string` library. */
import { single } from '../compiler/constants.ts';
import { fail, failArgument, failMemory } from '../values/failure.ts';
import { bytesFrom, textFrom } from '../values/latin1.ts';
import { spend, spendBytes, stringBytesMax } from '../values/machine.ts';
import { none, type Results, type Value } from '../values/value.ts';
import { functionArgument, intArgument, integerArgument, stringArgument } from './arguments.ts';
import { resultsMax } from './base.ts';
import { replacedAll } from './replacing.ts';
import { format } from './text-format.ts';
import { searches } from './text-search.ts';

/**
 * Lua changes the case of ASCII letters only, whereas JavaScript would also convert some of these
 * bytes.
 */
const otherLetters = /[\x80-\xff]/;

function changedCase(text: string, isUpper: boolean): string {
  spendBytes(2 * text.length);
  const change = (part: string) => (isUpper ? part.toUpperCase() : part.toLowerCase());
  return otherLetters.test(text) ? replacedAll(text, /[A-Za-z]+/g, change) : change(text);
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

function sub(text: Value, from: Value, to: Value): string {
  const whole = stringArgument(text, 1);
  const first = integerArgument(from, 2);
  const last = to === undefined ? -1 : integerArgument(to, 3);
  const [start, end] = rangeOf(whole.length, first, last);
  return start < end ? whole.slice(start, end) : '';
}

function rep(text: Value, count: Value): string {
  const part = stringArgument(text, 1);
  const times = intArgument(count, 2);
  if (times <= 0 || part === '') return '';
  if (times * part.length > stringBytesMax) failMemory();
  spendBytes(times * part.length);
  return part.repeat(times);
}

function reverse(text: Value): string {
  const whole = stringArgument(text, 1);
  spendBytes(8 * whole.length);
  return textFrom(bytesFrom(whole).reverse());
}

function char(...codes: Value[]): string {
  spend(codes.length);
  return String.fromCharCode(
    ...codes.map((value, at) => {
      const code = intArgument(value, at + 1);
      return code >= 0 && code < 256 ? code : failArgument(at + 1, 'invalid value');
    }),
  );
}

function byte(text: Value, from: Value, to: Value): Results {
  const whole = stringArgument(text, 1);
  const first = from === undefined ? 1 : integerArgument(from, 2);
  const place = first < 0 ? Math.max(whole.length + first + 1, 0) : first;
  const last = to === undefined ? place : integerArgument(to, 3);
  const [start, end] = rangeOf(whole.length, place, last);
  if (end - start === 1) return whole.charCodeAt(start);
  if (start >= end) return none;
  if (end - start > resultsMax) fail('string slice too long');
  spend(end - start);
  return Array.from({ length: end - start }, (_, at) => whole.charCodeAt(start + at));
}

export const text = {
  ...single({
    format,
    sub,
    rep,
    reverse,
    char,
    len: (value: Value) => stringArgument(value, 1).length,
    lower: (value: Value) => changedCase(stringArgument(value, 1), false),
    upper: (value: Value) => changedCase(stringArgument(value, 1), true),
    dump: (value: Value) => {
      functionArgument(value, 1);
      return fail('unable to dump given function');
    },
  }),
  ...searches,
  byte,
};
