/** Implements function libraries for FUNCTION LOAD. The interface is in `host.ts`. */

import { RedisError } from '../../base/errors.ts';
import { type CompiledLua, compileLua } from './compiler/compile.ts';
import {
  createApiGlobals,
  createLuaGlobals,
  createReadOnlyTable,
  createStrictTable,
} from './globals.ts';
import type { ResumableRun } from './host.ts';
import {
  type FunctionLibrary,
  type LibraryFunction,
  type ScriptFlag,
  type ScriptReply,
  type ScriptRun,
  scriptFlags,
} from './host.ts';
import { loadTimeRedisLibrary, raiseRedisError, redisLibrary } from './redis-library.ts';
import { decodeLuaString } from './replies.ts';
import { formatLuaError, ResumableLuaRun, runLuaChunk, toLuaStrings } from './run.ts';
import { openScriptSession } from './session.ts';
import { functionNamePattern, invalidNameMessage, parseLibraryShebang } from './shebang.ts';
import { LuaSyntaxError } from './syntax/lexer.ts';
import { started } from './values/coroutine.ts';
import { failCall, toLuaError } from './values/errors.ts';
import { machine } from './values/machine.ts';
import { isStringLike, toLuaString } from './values/numbers.ts';
import { iteratePairs } from './values/traversal.ts';
import {
  LuaError,
  type LuaFunction,
  type LuaResults,
  type LuaValue,
  none,
  Table,
} from './values/value.ts';

interface Registered extends LibraryFunction {
  readonly callback: LuaFunction;
}

/**
 * Functions registered by the library being loaded, by lower-case name. Undefined when no library
 * is loading.
 */
let registered: Map<string, Registered> | undefined;

/**
 * The function that FCALL is about to run, as spelled in the library. Other registrations are
 * skipped because they were validated at load time.
 */
let targetName: string | undefined;

function namesOtherFunction([first]: readonly LuaValue[], name: string): boolean {
  const given = first instanceof Table ? first.field('function_name') : first;
  return typeof given === 'string' && given !== name;
}

function registerFunction(...args: LuaValue[]): LuaResults {
  // In Redis, `register_function` does not exist after the library has loaded.
  if (registered === undefined) return failCall(undefined);
  if (targetName !== undefined && namesOtherFunction(args, targetName)) return none;
  const found = args.length === 1 ? parseNamedArgs(args[0]) : parsePositionalArgs(args);
  if (!functionNamePattern.test(found.name)) raiseRedisError(invalidNameMessage);
  const name = found.name.toLowerCase();
  if (registered.has(name)) raiseRedisError('Function already exists in the library');
  registered.set(name, found);
  return none;
}

function parsePositionalArgs(args: readonly LuaValue[]): Registered {
  const [name, callback] = args;
  if (args.length !== 2) raiseRedisError('wrong number of arguments to redis.register_function');
  if (!isStringLike(name))
    return raiseRedisError('first argument to redis.register_function must be a string');
  if (typeof callback !== 'function') {
    return raiseRedisError('second argument to redis.register_function must be a function');
  }
  return { name: toLuaString(name), callback, description: undefined, flags: new Set() };
}

function parseNamedArgs(given: LuaValue): Registered {
  if (!(given instanceof Table)) {
    return raiseRedisError(
      'calling redis.register_function with a single argument is only applicable to Lua table ' +
        '(representing named arguments).',
    );
  }
  let found: Partial<Registered> = {};
  for (const steps = iteratePairs(given); steps.next();) {
    const { key, value } = steps;
    if (!isStringLike(key)) {
      return raiseRedisError('named argument key given to redis.register_function is not a string');
    }
    const read = namedArguments.get(toLuaString(key).toLowerCase());
    if (read === undefined)
      return raiseRedisError('unknown argument given to redis.register_function');
    found = { ...found, ...read(value) };
  }
  const { name, callback, description, flags = new Set() } = found;
  if (name === undefined)
    return raiseRedisError('redis.register_function must get a function name argument');
  if (callback === undefined)
    return raiseRedisError('redis.register_function must get a callback argument');
  return { name, callback, description, flags };
}

type ArgumentParser = (value: LuaValue) => Partial<Registered>;

/** Parsers for the named arguments of `redis.register_function`. */
const namedArguments: ReadonlyMap<string, ArgumentParser> = new Map<string, ArgumentParser>([
  ['function_name', (value) => ({ name: textOfArgument('function_name', value) })],
  [
    'description',
    (value) => ({ description: decodeLuaString(textOfArgument('description', value)) }),
  ],
  ['callback', (value) => ({ callback: parseCallback(value) })],
  ['flags', (value) => ({ flags: parseFlags(value) })],
]);

function textOfArgument(name: string, value: LuaValue): string {
  if (isStringLike(value)) return toLuaString(value);
  return raiseRedisError(`${name} argument given to redis.register_function must be a string`);
}

function parseCallback(value: LuaValue): LuaFunction {
  if (typeof value === 'function') return value;
  return raiseRedisError('callback argument given to redis.register_function must be a function');
}

function parseFlags(given: LuaValue): ReadonlySet<ScriptFlag> {
  if (!(given instanceof Table)) {
    return raiseRedisError(
      'flags argument to redis.register_function must be a table representing function flags',
    );
  }
  const flags = given.list.slice(0, given.length).map((name) => {
    const text = typeof name === 'string' ? name.toLowerCase() : '';
    return scriptFlags.find((flag) => flag === text) ?? raiseRedisError('unknown flag given');
  });
  return new Set(scriptFlags.filter((flag) => flags.includes(flag)));
}

/** Wraps a `redis` API function so that it is unavailable while a library is loading. */
function hideWhileLoading(name: string, value: LuaValue): LuaValue {
  if (typeof value !== 'function' || name in loadTimeRedisLibrary) return value;
  return (...args) => {
    if (registered === undefined) return value(...args);
    throw new LuaError(`Script attempted to access nonexistent global variable '${name}'`);
  };
}

const runTimeLibrary = {
  ...Object.fromEntries(
    Object.entries(redisLibrary).map(([name, value]) => [name, hideWhileLoading(name, value)]),
  ),
  register_function: registerFunction,
};
const globals = createLuaGlobals(createApiGlobals(runTimeLibrary, createReadOnlyTable));

const loadTimeLibrary = {
  ...loadTimeRedisLibrary,
  log: (...args: LuaValue[]) =>
    targetName === undefined ? loadTimeRedisLibrary.log(...args) : none,
  register_function: registerFunction,
};
/** The only globals visible to a library's top-level code. */
const loadingGlobals = createStrictTable(createApiGlobals(loadTimeLibrary, createStrictTable));

/**
 * Compiles a library and registers its functions. Throws a `RedisError` on failure. See `ScriptRun`
 * for `checkLimits`.
 */
export function loadLibrary(source: Buffer, checkLimits: () => void): FunctionLibrary {
  return new LoadedLibrary(source, checkLimits);
}

class LoadedLibrary implements FunctionLibrary {
  readonly name: string;
  readonly functions: ReadonlyMap<string, LibraryFunction>;
  readonly #compiled: CompiledLua;
  readonly #body: string;

  constructor(source: Buffer, checkLimits: () => void) {
    const { name, body } = parseLibraryShebang(source.toString('latin1'));
    this.name = name;
    this.#body = body;
    this.#compiled = compiled(body);
    openScriptSession({ keys: [], argv: [], seed: 0, checkLimits, call: () => null });
    machine.start(this.#compiled.chunk, { seed: 0 }, checkLimits);
    try {
      this.functions = register(this.#compiled);
    } catch (error) {
      throw new RedisError(
        `ERR Error registering functions: ${decodeLuaString(formatLuaError(toLuaError(error)))}`,
      );
    }
    if (this.functions.size === 0) throw new RedisError('ERR No functions registered');
  }

  run(name: string, run: ScriptRun): ScriptReply {
    const keys = Table.fromItems(toLuaStrings(run.keys));
    const argv = Table.fromItems(toLuaStrings(run.argv));
    return runLuaChunk(this.#compiled.chunk, this.#declaredName(name), run, () =>
      this.#callback(this.#compiled, name)(keys, argv),
    );
  }

  startResumable(name: string): ResumableRun {
    const code = compiled(this.#body, true);
    return new ResumableLuaRun(code.chunk, this.#declaredName(name), ({ keys, argv }) => {
      const args = [keys, argv].map((list) => Table.fromItems(toLuaStrings(list)));
      return started(this.#callback(code, name), args);
    });
  }

  #declaredName(name: string): string {
    return this.functions.get(name)?.name ?? name;
  }

  #callback(code: CompiledLua, name: string): LuaFunction {
    const called = register(code, this.#declaredName(name)).get(name);
    if (called === undefined) throw new Error(`the library has no function ${name}`);
    return called.callback;
  }
}

function register(code: CompiledLua, only?: string): Map<string, Registered> {
  const found = new Map<string, Registered>();
  registered = found;
  targetName = only;
  try {
    code.main(undefined, undefined)();
    return found;
  } finally {
    registered = undefined;
    targetName = undefined;
  }
}

function compiled(body: string, canYield = false): CompiledLua {
  try {
    return compileLua(body, '@user_function', globals, { outerGlobals: loadingGlobals, canYield });
  } catch (error) {
    if (!(error instanceof LuaSyntaxError)) throw error;
    throw new RedisError(`ERR Error compiling function: ${error.message}`);
  }
}
