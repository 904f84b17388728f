/**
 * What Lua's values are in JavaScript:
 *
 *   nil       undefined            string    a string with one code unit for each byte
 *   boolean   boolean              table     Table
 *   number    number               function  a function of values
 *
 * What a call returns is one value as it is, and none or several as an array: no value is one.
 */
import type { Table } from './table.ts';

export type Value = undefined | boolean | number | string | Table | LuaFunction | Userdata | Thread;
export type Results = Value | readonly Value[];
export interface LuaFunction {
  (...args: Value[]): Results;
  /** The same step by step, of functions that can pause (coroutine.ts). */
  pausing?: (...args: Value[]) => Pausing;
}

/** Each step gives the values of a pause, and is given those with which it goes on. */
export interface Pausing extends Iterator<readonly Value[], Results, readonly Value[]> {
  [Symbol.iterator](): Pausing;
}

/** A value that scripts can only hand on: `cjson.null`. */
export class Userdata {
  readonly address: number;
  constructor(address: number) {
    this.address = address;
  }
}

/** A coroutine (coroutine.ts). */
export abstract class Thread {
  abstract status: 'suspended' | 'running' | 'normal' | 'dead';
}

/** No results. */
export const none: readonly Value[] = Object.freeze([]);

export function isList(results: Results): results is readonly Value[] {
  return Array.isArray(results);
}

export function first(results: Results): Value {
  return typeof results === 'object' && isList(results) ? results[0] : results;
}

export function all(results: Results): readonly Value[] {
  return typeof results === 'object' && isList(results) ? results : [results];
}

export function isTrue(value: Value): boolean {
  return value !== undefined && value !== false;
}

/** The name of its type, as `type` gives it. */
export function typeName(value: Value): string {
  if (value === undefined) return 'nil';
  if (typeof value !== 'object') return typeof value;
  if (value instanceof Userdata) return 'userdata';
  return value instanceof Thread ? 'thread' : 'table';
}
