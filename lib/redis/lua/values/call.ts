/**
 * Helpers for calling Lua functions from libraries and metamethods, with stack depth accounting.
 */

import { errorPositionPrefix } from './call-stack.ts';
import { failCall } from './errors.ts';
import { machine, markExhausted, maxDepth, spendFuel } from './machine.ts';
import {
  first,
  isResultList,
  LuaError,
  type LuaFunction,
  type LuaResults,
  type LuaValue,
  Table,
} from './value.ts';

/** Stack cost of a call in words, excluding the callee's own frame. */
const wordsPerCall = 60;
/** Stack cost of the wrapper for a table with `__call`, in words. */
const wordsPerCallable = 20;
const stepsPerCall = 5;

/** Provides string methods, as in `('x'):rep(3)`. */
export const stringMetatable = new Table();

export function overflow(message = 'stack overflow'): never {
  throw new LuaError(`${errorPositionPrefix(1)}${markExhausted(message)}`);
}

/**
 * Charges stack space for a recursive library function until `releaseStack` is called. No release
 * is needed after a throw, because the catcher restores the depth.
 */
export function reserveStack(words: number, message?: string): void {
  machine.depth += words;
  if (machine.depth > maxDepth) overflow(message);
}

export function releaseStack(words: number): void {
  machine.depth -= words;
}

/**
 * Calls a callback from a library function. Do not rename: `call-stack.ts` finds this frame by
 * name.
 */
export function invoke(callee: LuaValue, ...args: LuaValue[]): LuaResults {
  spendFuel(stepsPerCall);
  const words = wordsPerCall + 2 * args.length;
  machine.depth += words;
  if (machine.depth > maxDepth) overflow();
  machine.lastArgCount = args.length;
  const results = (typeof callee === 'function' ? callee : callable(callee))(...args);
  machine.depth -= words;
  return results;
}

/**
 * Calls a metamethod and returns its first result. Do not rename: `call-stack.ts` finds this frame
 * by name.
 */
export function invokeMetamethod(callee: LuaValue, ...args: LuaValue[]): LuaValue {
  spendFuel(stepsPerCall);
  machine.depth += wordsPerCall;
  if (machine.depth > maxDepth) overflow();
  machine.lastArgCount = args.length;
  const results = (typeof callee === 'function' ? callee : callable(callee))(...args);
  machine.depth -= wordsPerCall;
  return first(results);
}

export function metatableOf(value: LuaValue): Table | undefined {
  if (value instanceof Table) return value.metatable;
  return typeof value === 'string' ? stringMetatable : undefined;
}

export function getMetamethod(value: LuaValue, event: string): LuaValue {
  return metatableOf(value)?.field(event);
}

/**
 * Returns a function that calls `callee`, honouring `__call`. If the value is not callable, the
 * error is deferred until the arguments have been evaluated.
 */
export function callable(callee: LuaValue): LuaFunction {
  if (typeof callee === 'function') return callee;
  const method = getMetamethod(callee, '__call');
  if (typeof method === 'function') {
    const { generator } = method;
    const call: LuaFunction = (...args) => {
      const words = wordsPerCallable + 2 * args.length;
      reserveStack(words);
      const results = method(callee, ...args);
      releaseStack(words);
      return results;
    };
    if (generator !== undefined) call.generator = (...args) => generator(callee, ...args);
    return call;
  }
  return () => failCall(callee);
}

/** Calls a function whose last argument expands to multiple values. */
export function callSpread(callee: LuaFunction, args: LuaValue[], rest: LuaResults): LuaResults {
  if (typeof rest !== 'object' || !isResultList(rest)) args.push(rest);
  else for (const value of rest) args.push(value);
  const words = args.length;
  machine.lastArgCount = words;
  machine.depth += words;
  if (machine.depth > maxDepth) overflow();
  const results = callee(...args);
  machine.depth -= words;
  return results;
}
