/** Argument checks and conversions for Lua library functions. Argument numbers start at 1. */
import { failArgument, failType } from '../values/failure.ts';
import { numberText, toNumber } from '../values/numbers.ts';
import { failSealed } from '../values/operators.ts';
import type { LuaFunction, Value } from '../values/value.ts';
import { Table } from '../values/value.ts';

export function numberArgument(value: Value, number: number): number {
  return typeof value === 'number' ? value : (toNumber(value) ?? failType(number, 'number', value));
}

/** Emulates a C cast from double to int64. */
export function integerOf(value: number): number {
  return Math.abs(value) < 2 ** 63 ? Math.trunc(value) + 0 : -(2 ** 63);
}

/** Emulates a C cast from double to uint64. */
export function unsignedOf(value: number): bigint {
  // The negated comparison also catches NaN, which converts like a value below the range.
  if (!(value >= 2 ** 63)) return BigInt.asUintN(64, BigInt(integerOf(value)));
  return value < 2 ** 64 ? BigInt(value) : 0n;
}

export function integerArgument(value: Value, number: number): number {
  return integerOf(numberArgument(value, number));
}

/** Converts an argument to a 32-bit C `int`. */
export function intArgument(value: Value, number: number): number {
  return integerArgument(value, number) | 0;
}

export function stringArgument(value: Value, number: number): string {
  if (typeof value === 'string') return value;
  return typeof value === 'number' ? numberText(value) : failType(number, 'string', value);
}

export function tableArgument(value: Value, number: number): Table {
  return value instanceof Table ? value : failType(number, 'table', value);
}

/** Checks that an argument is a table and is not read-only. */
export function openTableArgument(value: Value, number: number): Table {
  const table = tableArgument(value, number);
  if (table.sealed) failSealed();
  return table;
}

export function functionArgument(value: Value, number: number): LuaFunction {
  return typeof value === 'function' ? value : failType(number, 'function', value);
}

/** Checks that an argument was passed. An explicit nil is accepted. */
export function requireArgument(args: readonly Value[], number: number): void {
  if (args.length < number) failArgument(number, 'value expected');
}
