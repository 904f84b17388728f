/** Lua's conversions between numbers and strings. Long strings consume fuel. */
import * as doubles from '../../../base/double-text.ts';
import { spendFuel, spendFuelForBytes } from './machine.ts';
import type { LuaValue } from './value.ts';

const stepsPerText = 10;
const shortChars = 1000;
/** Fuel charged for formatting a number with hundreds of digits. */
const stepsPerLongText = 500;
/** Integers below this have at most 14 digits, so `%.14g` prints them exactly. */
const maxPlain = 1e14;

/** Formats a number like `tostring`, which uses `%.14g`. */
export function formatLuaNumber(value: number): string {
  if (value > -maxPlain && value < maxPlain && Math.floor(value) === value) {
    return value === 0 && 1 / value < 0 ? '-0' : `${value}`;
  }
  return formatLuaGeneral(value, 14);
}

/** Formats like `%.<digits>g`. `keepZeros` retains trailing zeros, like the `#` flag. */
export function formatLuaGeneral(value: number, digits: number, keepZeros = false): string {
  spendFuel(stepsPerText);
  return doubles.formatGeneral(value, digits, keepZeros);
}

/** Formats like `%.<digits>f`. */
export function formatLuaFixed(value: number, digits: number): string {
  if (Math.abs(value) >= doubles.fixedNotationLimit) spendFuel(stepsPerLongText);
  return doubles.formatFixed(value, digits);
}

/** Returns undefined if the text is not a number. */
export function parseLuaNumber(text: string): number | undefined {
  const short = text.length < 10 ? parseShortInteger(text) : -1;
  if (short >= 0) return short;
  if (text.length > shortChars) spendFuelForBytes(8 * text.length);
  return doubles.parseDouble(trimSpace(text));
}

/** Trims whitespace as defined by C's isspace. */
function trimSpace(text: string): string {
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
function parseShortInteger(text: string): number {
  let value = text === '' ? -1 : 0;
  for (let at = 0; at < text.length; at += 1) {
    const digit = text.charCodeAt(at) - 48;
    if (digit < 0 || digit > 9) return -1;
    value = value * 10 + digit;
  }
  return value;
}

/** Coerces a number or numeric string to a number. Returns undefined for other values. */
export function toNumber(value: LuaValue): number | undefined {
  if (typeof value === 'number') return value;
  return typeof value === 'string' ? parseLuaNumber(value) : undefined;
}

/** True for a string, or for a number, which Lua coerces to a string. */
export function isStringLike(value: LuaValue): value is string | number {
  return typeof value === 'string' || typeof value === 'number';
}

export function toLuaString(value: string | number): string {
  return typeof value === 'string' ? value : formatLuaNumber(value);
}
