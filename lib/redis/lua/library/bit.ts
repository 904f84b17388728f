/** Lua's `bit` library. All arguments are converted to 32-bit integers. */
import { markSingleResult } from '../compiler/constants.ts';
import type { LuaValue } from '../values/value.ts';
import { numberArgument } from './arguments.ts';

/**
 * Adding this to a double leaves the rounded integer (ties to even) in the low bits of the
 * mantissa.
 */
const rounder = 2 ** 52 + 2 ** 51;
const double = new Float64Array(1);
const halves = new Int32Array(double.buffer);

function toInt32(value: LuaValue, argNumber: number): number {
  double[0] = numberArgument(value, argNumber) + rounder;
  return halves[0] as number;
}

function foldOperator(join: (a: number, b: number) => number) {
  return (...values: LuaValue[]): number => {
    let joined = toInt32(values[0], 1);
    // Iterate backwards, so that the error names the last invalid argument.
    for (let at = values.length; at > 1; at -= 1)
      joined = join(joined, toInt32(values[at - 1], at));
    return joined;
  };
}

function shiftOperator(shift: (value: number, by: number) => number) {
  return (value: LuaValue, by: LuaValue): number =>
    shift(toInt32(value, 1), toInt32(by, 2) & 31) | 0;
}

/** A negative digit count selects upper case. */
function tohex(value: LuaValue, ...digits: LuaValue[]): string {
  const given = toInt32(value, 1);
  const count = digits.length === 0 ? 8 : toInt32(digits[0], 2);
  const text = (given >>> 0).toString(16).padStart(8, '0');
  const size = Math.min(Math.abs(count), 8);
  const shown = size === 0 ? '' : text.slice(-size);
  return count < 0 ? shown.toUpperCase() : shown;
}

export const bitLibrary = markSingleResult({
  arshift: shiftOperator((value, by) => value >> by),
  band: foldOperator((a, b) => a & b),
  bnot: (value: LuaValue) => ~toInt32(value, 1),
  bor: foldOperator((a, b) => a | b),
  bswap: (value: LuaValue) => {
    const given = toInt32(value, 1);
    return (given << 24) | ((given & 0xff00) << 8) | ((given >> 8) & 0xff00) | (given >>> 24);
  },
  bxor: foldOperator((a, b) => a ^ b),
  lshift: shiftOperator((value, by) => value << by),
  rol: shiftOperator((value, by) => (value << by) | (value >>> (32 - by))),
  ror: shiftOperator((value, by) => (value >>> by) | (value << (32 - by))),
  rshift: shiftOperator((value, by) => value >>> by),
  tobit: (value: LuaValue) => toInt32(value, 1),
  tohex,
});
