/** Argument checks and conversions for Lua library functions. Argument numbers start at 1. */
import { failArgument, failType } from '../values/errors.ts';
import { formatLuaNumber, toNumber } from '../values/numbers.ts';
import { failReadOnly } from '../values/operators.ts';
import type { LuaFunction, LuaValue } from '../values/value.ts';
import { Table } from '../values/value.ts';

export function numberArgument(value: LuaValue, argNumber: number): number {
  return typeof value === 'number'
    ? value
    : (toNumber(value) ?? failType(argNumber, 'number', value));
}

/** Emulates a C cast from double to int64. */
export function castToInt64(value: number): number {
  return Math.abs(value) < 2 ** 63 ? Math.trunc(value) + 0 : -(2 ** 63);
}

/** Emulates a C cast from double to uint64. */
export function castToUint64(value: number): bigint {
  // The negated comparison also catches NaN, which converts like a value below the range.
  if (!(value >= 2 ** 63)) return BigInt.asUintN(64, BigInt(castToInt64(value)));
  return value < 2 ** 64 ? BigInt(value) : 0n;
}

export function integerArgument(value: LuaValue, argNumber: number): number {
  return castToInt64(numberArgument(value, argNumber));
}

/** Converts an argument to a 32-bit C `int`. */
export function intArgument(value: LuaValue, argNumber: number): number {
  return integerArgument(value, argNumber) | 0;
}

export function stringArgument(value: LuaValue, argNumber: number): string {
  if (typeof value === 'string') return value;
  return typeof value === 'number' ? formatLuaNumber(value) : failType(argNumber, 'string', value);
}

export function tableArgument(value: LuaValue, argNumber: number): Table {
  return value instanceof Table ? value : failType(argNumber, 'table', value);
}

/** Checks that an argument is a table and is not read-only. */
export function writableTableArgument(value: LuaValue, argNumber: number): Table {
  const table = tableArgument(value, argNumber);
  if (table.isReadOnly) failReadOnly();
  return table;
}

export function functionArgument(value: LuaValue, argNumber: number): LuaFunction {
  return typeof value === 'function' ? value : failType(argNumber, 'function', value);
}

/** Checks that an argument was passed. An explicit nil is accepted. */
export function requireArgument(args: readonly LuaValue[], argNumber: number): void {
  if (args.length < argNumber) failArgument(argNumber, 'value expected');
}
