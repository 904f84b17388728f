/** Raises the errors that scripts can catch, with the messages of Lua 5.1. */

import { type Level, levels, operation, siteOf } from './call-stack.ts';
import type { Site } from './chunk.ts';
import { exhausted, machine, noMemory } from './machine.ts';
import { failAt, failOperation, LuaError, typeName, type Value } from './value.ts';

/** Raises an out-of-memory error. Used when a library function would build an oversized string. */
export function failMemory(): never {
  return fail(exhausted(noMemory));
}

/** Maps V8's resource limit errors to their Lua equivalents. */
const limitsOfV8: ReadonlyMap<string, string> = new Map([
  ['Maximum call stack size exceeded', 'stack overflow'],
  ['Invalid string length', noMemory],
  ['Invalid array length', noMemory],
]);

/** Converts a caught exception to a `LuaError`. Rethrows exceptions that scripts must not catch. */
export function caught(thrown: unknown): LuaError {
  if (thrown instanceof LuaError) return thrown;
  const isOwn = thrown instanceof RangeError && !machine.isAtHost;
  const message = isOwn ? limitsOfV8.get(thrown.message) : undefined;
  if (message === undefined) throw thrown;
  return new LuaError(exhausted(message));
}

/**
 * Raises an error from a library function, prefixed with the source position at stack level
 * `level`.
 */
export function fail(message: string, level = 1): never {
  return failAt(levels(), message, level);
}

/**
 * Raises a type error for an operator. `operand` is the zero-based index of the invalid operand.
 */
export function failOperand(action: string, value: Value, operand: number): never {
  const near = levels();
  const name = operation(near)?.names[operand];
  const type = `a ${typeName(value)} value`;
  return failOperation(`attempt to ${action} ${name ? `${name} (${type})` : type}`, near);
}

/** Raises the error for calling a value that is not callable. */
export function failCall(callee: Value): never {
  const near = levels();
  const name = siteOf(near)?.names[0];
  const type = `a ${typeName(callee)} value`;
  const isNamed = name !== undefined && name !== '' && !name.includes("'(");
  return failAt(near, `attempt to call ${isNamed ? `${name} (${type})` : type}`);
}

/** Raises a "bad argument" error for the running library function. `argNumber` is 1-based. */
export function failArgument(
  number: number,
  message: string,
  near: readonly Level[] = levels(),
): never {
  const [, kind, name] = /^(\w+) '(.*)'$/s.exec(siteOf(near)?.names[0] ?? '') ?? [];
  const isMethod = kind === 'method';
  const shown = isMethod ? number - 1 : number;
  if (isMethod && shown === 0) return failAt(near, `calling '${name}' on bad self (${message})`);
  return failAt(near, `bad argument #${shown} to '${name ?? '?'}' (${message})`);
}

export function failType(number: number, expected: string, value: Value): never {
  const near = levels();
  const isMissing = value === undefined && number > passedArguments(siteOf(near));
  const found = isMissing ? 'no value' : typeName(value);
  return failArgument(number, `${expected} expected, got ${found}`, near);
}

/** Returns the number of arguments passed to the running library function. */
function passedArguments(site: Site | undefined): number {
  if (site?.call?.args === undefined) return machine.passed;
  return site.names[0]?.startsWith('method') ? site.call.args + 1 : site.call.args;
}
