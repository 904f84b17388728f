/** Raises the errors that scripts can catch, with the messages of Lua 5.1. */

import { type Level, levels, operation, siteOf } from './call-stack.ts';
import type { Site } from './chunk.ts';
import { exhausted, machine, noMemory } from './machine.ts';
import { failAt, failOperation, LuaError, typeName, type Value } from './value.ts';

/** A function of a library would make a string that is too long. */
export function failMemory(): never {
  return fail(exhausted(noMemory));
}

/** What V8 says at its own limits, and what Lua says there. */
const limitsOfV8: ReadonlyMap<string, string> = new Map([
  ['Maximum call stack size exceeded', 'stack overflow'],
  ['Invalid string length', noMemory],
  ['Invalid array length', noMemory],
]);

/** The error of a script that was thrown; anything else is thrown on. */
export function caught(thrown: unknown): LuaError {
  if (thrown instanceof LuaError) return thrown;
  const isOwn = thrown instanceof RangeError && !machine.isAtHost;
  const message = isOwn ? limitsOfV8.get(thrown.message) : undefined;
  if (message === undefined) throw thrown;
  return new LuaError(exhausted(message));
}

/** A function of a library fails: the message says where it was called, or its caller. */
export function fail(message: string, level = 1): never {
  return failAt(levels(), message, level);
}

/** An operand, counted from 0, is not of a type that the operation takes. */
export function failOperand(action: string, value: Value, operand: number): never {
  const near = levels();
  const name = operation(near)?.names[operand];
  const type = `a ${typeName(value)} value`;
  return failOperation(`attempt to ${action} ${name ? `${name} (${type})` : type}`, near);
}

/** What is called is no function. */
export function failCall(callee: Value): never {
  const near = levels();
  const name = siteOf(near)?.names[0];
  const type = `a ${typeName(callee)} value`;
  const isNamed = name !== undefined && name !== '' && !name.includes("'(");
  return failAt(near, `attempt to call ${isNamed ? `${name} (${type})` : type}`);
}

/** Argument `number`, from 1, of the library function that is being run. */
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

/** How many arguments the library function that is being run was given. */
function passedArguments(site: Site | undefined): number {
  if (site?.call?.args === undefined) return machine.passed;
  return site.names[0]?.startsWith('method') ? site.call.args + 1 : site.call.args;
}
