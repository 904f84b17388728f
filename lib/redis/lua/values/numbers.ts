/** Lua's conversions between numbers and strings. Long strings consume fuel. */
import * as doubles from '../../../base/double-text.ts';
import { spend, spendBytes } from './machine.ts';
import type { Value } from './value.ts';

const stepsPerText = 10;
const shortChars = 1000;
/** Fuel charged for formatting a number with hundreds of digits. */
const stepsPerLongText = 500;
/** Integers below this have at most 14 digits, so `%.14g` prints them exactly. */
const plainMax = 1e14;

/** Formats a number like `tostring`, which uses `%.14g`. */
export function numberText(value: number): string {
  if (value > -plainMax && value < plainMax && Math.floor(value) === value) {
    return value === 0 && 1 / value < 0 ? '-0' : `${value}`;
  }
  return general(value, 14);
}

/** Formats like `%.<digits>g`. `keepZeros` retains trailing zeros, like the `#` flag. */
export function general(value: number, digits: number, isWhole = false): string {
  spend(stepsPerText);
  return doubles.formatGeneral(value, digits, isWhole);
}

/** Formats like `%.<digits>f`. */
export function fixed(value: number, digits: number): string {
  if (Math.abs(value) >= doubles.fixedNotationLimit) spend(stepsPerLongText);
  return doubles.formatFixed(value, digits);
}

/** Returns undefined if the text is not a number. */
export function parseNumber(text: string): number | undefined {
  const short = text.length < 10 ? shortInteger(text) : -1;
  if (short >= 0) return short;
  if (text.length > shortChars) spendBytes(8 * text.length);
  return doubles.parseDouble(withoutSpace(text));
}

/** Trims whitespace as defined by C's isspace. */
function withoutSpace(text: string): string {
  let start = 0;
  let end = text.length;
  while (isSpace(text.charCodeAt(start))) start += 1;
  while (end > start && isSpace(text.charCodeAt(end - 1))) end -= 1;
  return text.slice(start, end);
}

function isSpace(code: number): boolean {
  return code === 32 || (code >= 9 && code <= 13);
}

/** Parses a string of decimal digits. Returns -1 for any other input. */
function shortInteger(text: string): number {
  let value = text === '' ? -1 : 0;
  for (let at = 0; at < text.length; at += 1) {
    const digit = text.charCodeAt(at) - 48;
    if (digit < 0 || digit > 9) return -1;
    value = value * 10 + digit;
  }
  return value;
}

/** Coerces a number or numeric string to a number. Returns undefined for other values. */
export function toNumber(value: Value): number | undefined {
  if (typeof value === 'number') return value;
  return typeof value === 'string' ? parseNumber(value) : undefined;
}

/** True for a string, or for a number, which Lua coerces to a string. */
export function isText(value: Value): value is string | number {
  return typeof value === 'string' || typeof value === 'number';
}

export function textOf(value: string | number): string {
  return typeof value === 'string' ? value : numberText(value);
}
