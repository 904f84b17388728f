/**
 * Errors that scripts can catch. Where they came up is read from V8's stack, so that a script that
 * fails nowhere pays nothing for it.
 */
import type { Chunk, Site } from './chunk.ts';
import { machine, spend } from './machine.ts';
import { typeName, type Value } from './value.ts';

/** A function that is being run, as Lua counts levels. */
interface Level {
  readonly chunk?: Chunk;
  readonly site?: Site | undefined;
  /** It called what is above it in its own code, not through a metamethod. */
  readonly direct?: boolean;
}

/** Through these functions of `call.ts` libraries and metamethods call: found by their names. */
const nativeCaller = 'invoke';
const metamethodCaller = 'invokeMetamethod';
/** Below this function of `coroutine.ts` another coroutine begins. */
const coroutineCaller = 'continueCoroutine';

const stepsPerError = 200;
const stepsPerFrame = 10;
/** Enough for the caller and the callers next to it, unless a library recurses. */
const nearFrames = 12;

/** No `Error`, which would take V8's stack once more. */
export class LuaError {
  readonly value: Value;
  /** Where it came up, as uncaught errors show it; undefined: nowhere in a script. */
  readonly origin: string | undefined;

  constructor(value: Value, origin = originOf(levels()[0])) {
    this.value = value;
    this.origin = origin;
    spend(stepsPerError);
  }
}

export const noMemory = 'not enough memory';

/** Notes that the run has reached a limit of its memory or stack, of which this message tells. */
export function exhausted(message: string): string {
  machine.wasExhausted = true;
  return message;
}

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

function originOf(level: Level | undefined): string | undefined {
  if (level === undefined) return undefined;
  return level.chunk ? `${level.chunk.source}:${level.site?.line ?? -1}` : '=[C]:-1';
}

function levels(): Level[] {
  const near = levelsWithin(nearFrames);
  return near.length > 0 ? near : levelsWithin(Number.POSITIVE_INFINITY);
}

function levelsWithin(most: number): Level[] {
  const found: Level[] = [];
  let direct = true;
  const frames = stack(most);
  spend(stepsPerFrame * frames.length);
  for (const frame of frames) {
    const name = frame.getFunctionName();
    const file = frame.getFileName();
    if (name === coroutineCaller) break;
    if (name === nativeCaller) found.push({});
    else if (name === metamethodCaller) direct = false;
    else if (file?.startsWith('lua:')) {
      const chunk = machine.chunks.find((known) => known.file === file);
      const site = chunk?.siteAt(frame.getColumnNumber() ?? 0);
      if (chunk !== undefined) found.push({ chunk, site, direct });
      direct = true;
    }
  }
  return found;
}

function stack(limit: number): readonly NodeJS.CallSite[] {
  const { prepareStackTrace, stackTraceLimit } = Error;
  const holder: { stack?: unknown } = {};
  try {
    Error.stackTraceLimit = limit;
    Error.prepareStackTrace = (_, sites) => sites;
    Error.captureStackTrace(holder, stack);
    return holder.stack as readonly NodeJS.CallSite[];
  } finally {
    Error.prepareStackTrace = prepareStackTrace;
    Error.stackTraceLimit = stackTraceLimit;
  }
}

/** `user_script:1: `: where the function of this level stands; 1 called what fails. */
export function position(level: number, near: readonly Level[] = levels()): string {
  const found = near.length < level ? levelsWithin(Number.POSITIVE_INFINITY) : near;
  const { chunk, site } = found[level - 1] ?? {};
  const isLost = site?.call?.isTail === true && found[level - 2]?.chunk !== undefined;
  return chunk === undefined || site === undefined || isLost ? '' : `${chunk.name}:${site.line}: `;
}

/** `near`, here and below: the stack is taken once for an error, because that costs most. */
function failAt(near: readonly Level[], message: string, level = 1): never {
  throw new LuaError(position(level, near) + message, originOf(near[0]));
}

/** A function of a library fails: the message says where it was called, or its caller. */
export function fail(message: string, level = 1): never {
  return failAt(levels(), message, level);
}

/** The place of a call or an operation in the code of a script; undefined: a library is at one. */
function siteOf([level]: readonly Level[]): Site | undefined {
  return level?.direct === true ? level.site : undefined;
}

function operation(near: readonly Level[]): Site | undefined {
  const site = siteOf(near);
  return site?.call === undefined ? site : undefined;
}

/** An operation of the language fails: the message says where, if that is in a script. */
export function failOperation(message: string, near: readonly Level[] = levels()): never {
  if (operation(near) !== undefined) failAt(near, message);
  throw new LuaError(message, originOf(near[0]));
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
