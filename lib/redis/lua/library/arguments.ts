/** What functions of the libraries take for a number, a string, a table. Arguments count from 1. */
import { failArgument, failType } from '../values/failure.ts';
import { numberText, toNumber } from '../values/numbers.ts';
import { failSealed } from '../values/operators.ts';
import type { LuaFunction, Value } from '../values/value.ts';
import { Table } from '../values/value.ts';

export function numberArgument(value: Value, number: number): number {
  return typeof value === 'number' ? value : (toNumber(value) ?? failType(number, 'number', value));
}

/** As C turns a double into an integer of 64 bits. */
export function integerOf(value: number): number {
  return Math.abs(value) < 2 ** 63 ? Math.trunc(value) + 0 : -(2 ** 63);
}

/** As C turns a double into 64 bits without a sign. */
export function unsignedOf(value: number): bigint {
  // What is no number counts as one that is too small.
  if (!(value >= 2 ** 63)) return BigInt.asUintN(64, BigInt(integerOf(value)));
  return value < 2 ** 64 ? BigInt(value) : 0n;
}

export function integerArgument(value: Value, number: number): number {
  return integerOf(numberArgument(value, number));
}

/** An `int` of C: 32 bits. */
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

/** A table that the function is going to change. */
export function openTableArgument(value: Value, number: number): Table {
  const table = tableArgument(value, number);
  if (table.sealed) failSealed();
  return table;
}

export function functionArgument(value: Value, number: number): LuaFunction {
  return typeof value === 'function' ? value : failType(number, 'function', value);
}

/** It may be nil, and must be there. */
export function requireArgument(args: readonly Value[], number: number): void {
  if (args.length < number) failArgument(number, 'value expected');
}
