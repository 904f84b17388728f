/** Calls that do not stand in a script's own code: by libraries and by metamethods. */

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

/** Words of stack that a call takes beside those of the function itself. */
const wordsPerCall = 60;
/** Those of the function that stands for a table with `__call`. */
const wordsPerCallable = 20;
const stepsPerCall = 5;

/** The methods of strings: `('x'):rep(3)`. */
export const stringMetatable = new Table();

export function overflow(message = 'stack overflow'): never {
  throw new LuaError(`${position(1)}${exhausted(message)}`);
}

/**
 * For a function of a library that recurses: so many words of stack are in use until `leave`. What
 * is thrown need not leave: whatever catches it knows how deep it was.
 */
export function enter(words: number, message?: string): void {
  machine.depth += words;
  if (machine.depth > depthMax) overflow(message);
}

export function leave(words: number): void {
  machine.depth -= words;
}

/** As a library calls a function that it was given. The name counts: see `failure.ts`. */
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

/** As an operator calls a metamethod: its only result. The name counts: see `failure.ts`. */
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

/** What stands for a value that is called; it fails, if it must, when the arguments are there. */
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

/** A call whose last argument is all that an expression gives. */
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
