/** Lua's `bit` library. All arguments are converted to 32-bit integers. */
import { single } from '../compiler/constants.ts';
import type { Value } from '../values/value.ts';
import { numberArgument } from './arguments.ts';

/**
 * Adding this to a double leaves the rounded integer (ties to even) in the low bits of the
 * mantissa.
 */
const rounder = 2 ** 52 + 2 ** 51;
const double = new Float64Array(1);
const halves = new Int32Array(double.buffer);

function bits(value: Value, number: number): number {
  double[0] = numberArgument(value, number) + rounder;
  return halves[0] as number;
}

function folded(join: (a: number, b: number) => number) {
  return (...values: Value[]): number => {
    let joined = bits(values[0], 1);
    // Iterate backwards, so that the error names the last invalid argument.
    for (let at = values.length; at > 1; at -= 1) joined = join(joined, bits(values[at - 1], at));
    return joined;
  };
}

function shifted(shift: (value: number, by: number) => number) {
  return (value: Value, by: Value): number => shift(bits(value, 1), bits(by, 2) & 31) | 0;
}

/** A negative digit count selects upper case. */
function tohex(value: Value, ...digits: Value[]): string {
  const given = bits(value, 1);
  const count = digits.length === 0 ? 8 : bits(digits[0], 2);
  const text = (given >>> 0).toString(16).padStart(8, '0');
  const size = Math.min(Math.abs(count), 8);
  const shown = size === 0 ? '' : text.slice(-size);
  return count < 0 ? shown.toUpperCase() : shown;
}

export const bit = single({
  arshift: shifted((value, by) => value >> by),
  band: folded((a, b) => a & b),
  bnot: (value: Value) => ~bits(value, 1),
  bor: folded((a, b) => a | b),
  bswap: (value: Value) => {
    const given = bits(value, 1);
    return (given << 24) | ((given & 0xff00) << 8) | ((given >> 8) & 0xff00) | (given >>> 24);
  },
  bxor: folded((a, b) => a ^ b),
  lshift: shifted((value, by) => value << by),
  rol: shifted((value, by) => (value << by) | (value >>> (32 - by))),
  ror: shifted((value, by) => (value >>> by) | (value << (32 - by))),
  rshift: shifted((value, by) => value >>> by),
  tobit: (value: Value) => bits(value, 1),
  tohex,
});
