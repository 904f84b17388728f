/**
 * Helpers for calling Lua functions from libraries and metamethods, with stack depth accounting.
 */

import { position } from './call-stack.ts';
import { failCall } from './failure.ts';
import { depthMax, exhausted, machine, spend } from './machine.ts';
import {
  first,
  isList,
  LuaError,
  type LuaFunction,
  type Results,
  Table,
  type Value,
} from './value.ts';

/** Stack cost of a call in words, excluding the callee's own frame. */
const wordsPerCall = 60;
/** Stack cost of the wrapper for a table with `__call`, in words. */
const wordsPerCallable = 20;
const stepsPerCall = 5;

/** Provides string methods, as in `('x'):rep(3)`. */
export const stringMetatable = new Table();

export function overflow(message = 'stack overflow'): never {
  throw new LuaError(`${position(1)}${exhausted(message)}`);
}

/**
 * Charges stack space for a recursive library function until `releaseStack` is called. No release
 * is needed after a throw, because the catcher restores the depth.
 */
export function enter(words: number, message?: string): void {
  machine.depth += words;
  if (machine.depth > depthMax) overflow(message);
}

export function leave(words: number): void {
  machine.depth -= words;
}

/**
 * Calls a callback from a library function. Do not rename: `call-stack.ts` finds this frame by
 * name.
 */
export function invoke(callee: Value, ...args: Value[]): Results {
  spend(stepsPerCall);
  const words = wordsPerCall + 2 * args.length;
  machine.depth += words;
  if (machine.depth > depthMax) overflow();
  machine.passed = args.length;
  const results = (typeof callee === 'function' ? callee : callable(callee))(...args);
  machine.depth -= words;
  return results;
}

/**
 * Calls a metamethod and returns its first result. Do not rename: `call-stack.ts` finds this frame
 * by name.
 */
export function invokeMetamethod(callee: Value, ...args: Value[]): Value {
  spend(stepsPerCall);
  machine.depth += wordsPerCall;
  if (machine.depth > depthMax) overflow();
  machine.passed = args.length;
  const results = (typeof callee === 'function' ? callee : callable(callee))(...args);
  machine.depth -= wordsPerCall;
  return first(results);
}

export function metatableOf(value: Value): Table | undefined {
  if (value instanceof Table) return value.metatable;
  return typeof value === 'string' ? stringMetatable : undefined;
}

export function metamethod(value: Value, event: string): Value {
  return metatableOf(value)?.field(event);
}

/**
 * Returns a function that calls `callee`, honouring `__call`. If the value is not callable, the
 * error is deferred until the arguments have been evaluated.
 */
export function callable(callee: Value): LuaFunction {
  if (typeof callee === 'function') return callee;
  const method = metamethod(callee, '__call');
  if (typeof method === 'function') {
    const { pausing } = method;
    const call: LuaFunction = (...args) => {
      const words = wordsPerCallable + 2 * args.length;
      enter(words);
      const results = method(callee, ...args);
      leave(words);
      return results;
    };
    if (pausing !== undefined) call.pausing = (...args) => pausing(callee, ...args);
    return call;
  }
  return () => failCall(callee);
}

/** Calls a function whose last argument expands to multiple values. */
export function callSpread(callee: LuaFunction, args: Value[], rest: Results): Results {
  if (typeof rest !== 'object' || !isList(rest)) args.push(rest);
  else for (const value of rest) args.push(value);
  const words = args.length;
  machine.passed = words;
  machine.depth += words;
  if (machine.depth > depthMax) overflow();
  const results = callee(...args);
  machine.depth -= words;
  return results;
}
