/** Raises the errors that scripts can catch, with the messages of Lua 5.1. */

import {
  captureLuaStack,
  currentOperatorSite,
  currentSite,
  type LuaStackFrame,
} from './call-stack.ts';
import type { SourceSite } from './chunk.ts';
import { machine, markExhausted, outOfMemoryMessage } from './machine.ts';
import { failAt, failOperation, LuaError, type LuaValue, typeName } from './value.ts';

/** Raises an out-of-memory error. Used when a library function would build an oversized string. */
export function failMemory(): never {
  return raiseLuaError(markExhausted(outOfMemoryMessage));
}

/** Maps V8's resource limit errors to their Lua equivalents. */
const v8LimitErrors: ReadonlyMap<string, string> = new Map([
  ['Maximum call stack size exceeded', 'stack overflow'],
  ['Invalid string length', outOfMemoryMessage],
  ['Invalid array length', outOfMemoryMessage],
]);

/** Converts a caught exception to a `LuaError`. Rethrows exceptions that scripts must not catch. */
export function toLuaError(thrown: unknown): LuaError {
  if (thrown instanceof LuaError) return thrown;
  const isFromScript = thrown instanceof RangeError && !machine.isInHostCall;
  const message = isFromScript ? v8LimitErrors.get(thrown.message) : undefined;
  if (message === undefined) throw thrown;
  return new LuaError(markExhausted(message));
}

/**
 * Raises an error from a library function, prefixed with the source position at stack level
 * `level`.
 */
export function raiseLuaError(message: string, level = 1): never {
  return failAt(captureLuaStack(), message, level);
}

/**
 * Raises a type error for an operator. `operand` is the zero-based index of the invalid operand.
 */
export function failOperand(action: string, value: LuaValue, operand: number): never {
  const frames = captureLuaStack();
  const name = currentOperatorSite(frames)?.names[operand];
  const type = `a ${typeName(value)} value`;
  return failOperation(`attempt to ${action} ${name ? `${name} (${type})` : type}`, frames);
}

/** Raises the error for calling a value that is not callable. */
export function failCall(callee: LuaValue): never {
  const frames = captureLuaStack();
  const name = currentSite(frames)?.names[0];
  const type = `a ${typeName(callee)} value`;
  const isNamed = name !== undefined && name !== '' && !name.includes("'(");
  return failAt(frames, `attempt to call ${isNamed ? `${name} (${type})` : type}`);
}

/** Raises a "bad argument" error for the running library function. `argNumber` is 1-based. */
export function failArgument(
  argNumber: number,
  message: string,
  frames: readonly LuaStackFrame[] = captureLuaStack(),
): never {
  const [, kind, name] = /^(\w+) '(.*)'$/s.exec(currentSite(frames)?.names[0] ?? '') ?? [];
  const isMethod = kind === 'method';
  const reportedNumber = isMethod ? argNumber - 1 : argNumber;
  if (isMethod && reportedNumber === 0)
    return failAt(frames, `calling '${name}' on bad self (${message})`);
  return failAt(frames, `bad argument #${reportedNumber} to '${name ?? '?'}' (${message})`);
}

export function failType(argNumber: number, expected: string, value: LuaValue): never {
  const frames = captureLuaStack();
  const isMissing = value === undefined && argNumber > passedArguments(currentSite(frames));
  const found = isMissing ? 'no value' : typeName(value);
  return failArgument(argNumber, `${expected} expected, got ${found}`, frames);
}

/** Returns the number of arguments passed to the running library function. */
function passedArguments(site: SourceSite | undefined): number {
  if (site?.call?.args === undefined) return machine.lastArgCount;
  return site.names[0]?.startsWith('method') ? site.call.args + 1 : site.call.args;
}
