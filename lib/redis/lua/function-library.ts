/** Implements function libraries for FUNCTION LOAD. The interface is in `host.ts`. */
import { RedisError } from '../../base/errors.ts';
import { type Compiled, compile } from './compiler/compile.ts';
import { globalsWith, sealed, strict } from './globals.ts';
import {
  type FunctionLibrary,
  type LibraryFunction,
  type ScriptFlag,
  type ScriptReply,
  type ScriptRun,
  scriptFlags,
} from './host.ts';
import { loadingLibrary, redisLibrary, refuse } from './redis-library.ts';
import { utf8Of } from './replies.ts';
import { evaluate, fromBytes, messageOf } from './run.ts';
import { openSession } from './session.ts';
import { badName, libraryShebang, namePattern } from './shebang.ts';
import { SyntaxFault } from './syntax/lexer.ts';
import { caught, failCall } from './values/failure.ts';
import { machine } from './values/machine.ts';
import { isText, textOf } from './values/numbers.ts';
import { pairsOf } from './values/traversal.ts';
import {
  LuaError,
  type LuaFunction,
  none,
  type Results,
  Table,
  type Value,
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
let wanted: string | undefined;

function isOther([first]: readonly Value[], name: string): boolean {
  const given = first instanceof Table ? first.field('function_name') : first;
  return typeof given === 'string' && given !== name;
}

function registerFunction(...args: Value[]): Results {
  // In Redis, `register_function` does not exist after the library has loaded.
  if (registered === undefined) return failCall(undefined);
  if (wanted !== undefined && isOther(args, wanted)) return none;
  const found = args.length === 1 ? fromTable(args[0]) : fromPair(args);
  if (!namePattern.test(found.name)) refuse(badName);
  const name = found.name.toLowerCase();
  if (registered.has(name)) refuse('Function already exists in the library');
  registered.set(name, found);
  return none;
}

function fromPair(args: readonly Value[]): Registered {
  const [name, callback] = args;
  if (args.length !== 2) refuse('wrong number of arguments to redis.register_function');
  if (!isText(name)) return refuse('first argument to redis.register_function must be a string');
  if (typeof callback !== 'function') {
    return refuse('second argument to redis.register_function must be a function');
  }
  return { name: textOf(name), callback, description: undefined, flags: new Set() };
}

function fromTable(given: Value): Registered {
  if (!(given instanceof Table)) {
    return refuse(
      'calling redis.register_function with a single argument is only applicable to Lua table ' +
        '(representing named arguments).',
    );
  }
  let found: Partial<Registered> = {};
  for (const steps = pairsOf(given); steps.next(); ) {
    const { key, value } = steps;
    if (!isText(key)) {
      return refuse('named argument key given to redis.register_function is not a string');
    }
    const read = namedArguments.get(textOf(key).toLowerCase());
    if (read === undefined) return refuse('unknown argument given to redis.register_function');
    found = { ...found, ...read(value) };
  }
  const { name, callback, description, flags = new Set() } = found;
  if (name === undefined)
    return refuse('redis.register_function must get a function name argument');
  if (callback === undefined) return refuse('redis.register_function must get a callback argument');
  return { name, callback, description, flags };
}

type ReadsArgument = (value: Value) => Partial<Registered>;

/** Parsers for the named arguments of `redis.register_function`. */
const namedArguments: ReadonlyMap<string, ReadsArgument> = new Map<string, ReadsArgument>([
  ['function_name', (value) => ({ name: textOfArgument('function_name', value) })],
  ['description', (value) => ({ description: utf8Of(textOfArgument('description', value)) })],
  ['callback', (value) => ({ callback: callbackOf(value) })],
  ['flags', (value) => ({ flags: flagsOf(value) })],
]);

function textOfArgument(name: string, value: Value): string {
  if (isText(value)) return textOf(value);
  return refuse(`${name} argument given to redis.register_function must be a string`);
}

function callbackOf(value: Value): LuaFunction {
  if (typeof value === 'function') return value;
  return refuse('callback argument given to redis.register_function must be a function');
}

function flagsOf(given: Value): ReadonlySet<ScriptFlag> {
  if (!(given instanceof Table)) {
    return refuse(
      'flags argument to redis.register_function must be a table representing function flags',
    );
  }
  const flags = given.list.slice(0, given.length).map((name) => {
    const text = typeof name === 'string' ? name.toLowerCase() : '';
    return scriptFlags.find((flag) => flag === text) ?? refuse('unknown flag given');
  });
  return new Set(scriptFlags.filter((flag) => flags.includes(flag)));
}

/** Wraps a `redis` API function so that it is unavailable while a library is loading. */
function whenLoaded(name: string, value: Value): Value {
  if (typeof value !== 'function' || name in loadingLibrary) return value;
  return (...args) => {
    if (registered === undefined) return value(...args);
    throw new LuaError(`Script attempted to access nonexistent global variable '${name}'`);
  };
}

const globals = globalsWith({
  redis: sealed({
    ...Object.fromEntries(
      Object.entries(redisLibrary).map(([name, value]) => [name, whenLoaded(name, value)]),
    ),
    register_function: registerFunction,
  }),
});

/** The only globals visible to a library's top-level code. */
const loadingGlobals = strict({
  redis: strict({
    ...loadingLibrary,
    log: (...args: Value[]) => (wanted === undefined ? loadingLibrary.log(...args) : none),
    register_function: registerFunction,
  }),
});

/**
 * Compiles a library and registers its functions. Throws a `RedisError` on failure. See `ScriptRun`
 * for `checkpoint`.
 */
export function loadLibrary(source: Buffer, checkpoint: () => void): FunctionLibrary {
  return new LoadedLibrary(source, checkpoint);
}

class LoadedLibrary implements FunctionLibrary {
  readonly name: string;
  readonly functions: ReadonlyMap<string, LibraryFunction>;
  readonly #compiled: Compiled;

  constructor(source: Buffer, checkpoint: () => void) {
    const { name, body } = libraryShebang(source.toString('latin1'));
    this.name = name;
    this.#compiled = compiled(body);
    openSession({ keys: [], argv: [], seed: 0, checkpoint, call: () => null });
    machine.start(this.#compiled.chunk, { seed: 0 }, checkpoint);
    try {
      this.functions = this.#register();
    } catch (error) {
      throw new RedisError(`ERR Error registering functions: ${utf8Of(messageOf(caught(error)))}`);
    }
    if (this.functions.size === 0) throw new RedisError('ERR No functions registered');
  }

  run(name: string, run: ScriptRun): ScriptReply {
    const keys = Table.filled(fromBytes(run.keys));
    const argv = Table.filled(fromBytes(run.argv));
    const spelled = this.functions.get(name)?.name;
    return evaluate(this.#compiled.chunk, spelled ?? name, run, () => {
      const called = this.#register(spelled).get(name);
      if (called === undefined) throw new Error(`the library has no function ${name}`);
      return called.callback(keys, argv);
    });
  }

  #register(only?: string): Map<string, Registered> {
    const found = new Map<string, Registered>();
    registered = found;
    wanted = only;
    try {
      this.#compiled.main(undefined, undefined)();
      return found;
    } finally {
      registered = undefined;
      wanted = undefined;
    }
  }
}

function compiled(body: string): Compiled {
  try {
    return compile(body, '@user_function', globals, { outerGlobals: loadingGlobals });
  } catch (error) {
    if (!(error instanceof SyntaxFault)) throw error;
    throw new RedisError(`ERR Error compiling function: ${error.message}`);
  }
}
