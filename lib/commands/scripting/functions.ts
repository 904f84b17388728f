/** FUNCTION, FCALL and FCALL_RO. */
import { ownedCopy } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { globMatches } from '../../base/glob.ts';
import { andThen, type MaybePromise } from '../../base/maybe-promise.ts';
import type { ScriptFlag } from '../../redis/lua/host.ts';
import { MapReply, ok, type Reply, SetReply, SimpleString } from '../../redis/resp/reply.ts';
import type { Command, CommandContext, Handler } from '../core/command.ts';
import { helpSubcommand } from '../core/help.ts';
import { argument, isKeyword, OptionReader } from '../protocol/arguments.ts';
import { wrongSubcommand } from '../protocol/errors.ts';
import { type CompiledLibrary, findLibraryByFunction } from '../script-cache/function-cache.ts';
import { createCrossShardRejection } from '../transactions/cross-shard.ts';
import { killHandler } from './kill-scripts.ts';
import {
  compileNewLibrary,
  deleteLibraries,
  getLibraries,
  isRepeatedLibraryLoad,
  mayBeAppliedByPeer,
  readStoredLibraries,
  rejectDuplicateFunctions,
  storeLibraries,
} from './libraries.ts';
import { dumpLibraries, restoreLibraries } from './library-dumps.ts';
import { parseScriptArguments, runScript } from './run-script.ts';
import { createQueuedScriptHandler } from './script-queue.ts';

function load(call: CommandContext, args: readonly Buffer[]): Promise<Reply> {
  const options = new OptionReader(args, 2);
  const replaces = args.length > 3 && options.take('replace');
  const source = ownedCopy(options.value());
  if (!options.done)
    throw new RedisError(`ERR Unknown option given: ${argument(args, replaces ? 3 : 2)}`);
  const compiled = compileNewLibrary(call, source);
  return call.functions.serialize(() => add(call, compiled, replaces));
}

async function add(
  call: CommandContext,
  compiled: CompiledLibrary,
  replaces: boolean,
): Promise<Reply> {
  const { name } = compiled.library;
  const others = new Map(await readStoredLibraries(call));
  const stored = others.get(name);
  if (stored !== undefined && !replaces) {
    if (isRepeatedLibraryLoad(call, stored, compiled.source)) return Buffer.from(name, 'latin1');
    throw new RedisError(`ERR Library '${name}' already exists`, 'already-exists');
  }
  others.delete(name);
  rejectDuplicateFunctions(compiled, others.values());
  await storeLibraries(call, [compiled]);
  return Buffer.from(name, 'latin1');
}

async function deleteLibrary(call: CommandContext, args: readonly Buffer[]): Promise<Reply> {
  const name = argument(args, 2).toString('latin1');
  const existed = await deleteLibraries(call, [name]);
  if (!existed && !mayBeAppliedByPeer(call)) throw new RedisError('ERR Library not found');
  return ok;
}

async function flush(call: CommandContext, args: readonly Buffer[]): Promise<Reply> {
  const [, , mode] = args;
  if (args.length > 3) throw new RedisError(wrongSubcommand('function', args[1]));
  if (mode !== undefined && !isKeyword(mode, 'async') && !isKeyword(mode, 'sync')) {
    throw new RedisError('ERR FUNCTION FLUSH only supports SYNC|ASYNC option');
  }
  await deleteLibraries(call, [
    ...(await readStoredLibraries(call)).keys(),
    ...call.functions.corrupt,
  ]);
  return ok;
}

function list(call: CommandContext, args: readonly Buffer[]): MaybePromise<Reply> {
  const options = new OptionReader(args, 2);
  let hasCode = false;
  let pattern: Buffer | undefined;
  while (!options.done) {
    if (!hasCode && options.take('withcode')) hasCode = true;
    else if (pattern === undefined && options.take('libraryname')) {
      if (options.done) throw new RedisError('ERR library name argument was not given');
      pattern = ownedCopy(options.value());
    } else throw new RedisError(`ERR Unknown argument ${options.value()}`);
  }
  return andThen(getLibraries(call), (libraries) =>
    [...libraries]
      .filter(([name]) => pattern === undefined || globMatches(pattern, Buffer.from(name), true))
      .map(([name, { source, library }]) => {
        const functions = [...library.functions.values()].map((fn) => {
          return new MapReply([
            ['name', fn.name],
            ['description', fn.description ?? null],
            ['flags', new SetReply([...fn.flags].map((flag) => new SimpleString(flag)))],
          ]);
        });
        const entries: (readonly [Reply, Reply])[] = [
          ['library_name', name],
          ['engine', 'LUA'],
          ['functions', functions],
        ];
        return new MapReply(hasCode ? [...entries, ['library_code', source]] : entries);
      }),
  );
}

const stats: Handler = (call) =>
  andThen(getLibraries(call), (libraries) => {
    const functions = [...libraries.values()].map(({ library }) => library.functions.size);
    const counts = new MapReply([
      ['libraries_count', libraries.size],
      ['functions_count', functions.reduce((sum, count) => sum + count, 0)],
    ]);
    return new MapReply([
      ['running_script', null],
      ['engines', new MapReply([['LUA', counts]])],
    ]);
  });

const badCount = 'ERR Bad number of keys provided';

function functionNameIn(args: readonly Buffer[]): string {
  return argument(args, 1).toString('latin1').toLowerCase();
}

/** Returns the flags of the function that an FCALL request names, if it exists. */
export function flagsOfFunction(
  call: CommandContext,
  args: readonly Buffer[],
): MaybePromise<ReadonlySet<ScriptFlag> | undefined> {
  const name = functionNameIn(args);
  return andThen(
    getLibraries(call, name),
    (libraries) => findLibraryByFunction(libraries, name)?.functions.get(name)?.flags,
  );
}

function fcallHandler(isReadOnly: boolean): Handler {
  return (call, args) => {
    const name = functionNameIn(args);
    const libraries = call.txn?.memoize('libraries', () => getLibraries(call, name));
    const library = findLibraryByFunction(libraries, name);
    const called = library?.functions.get(name);
    if (library === undefined || called === undefined) {
      throw new RedisError('ERR Function not found');
    }
    const scriptArgs = parseScriptArguments(args, isReadOnly, badCount);
    return runScript(
      call,
      {
        kind: 'function',
        flags: called.flags,
        run: (run) => library.run(name, run),
        startResumable: () => library.startResumable(name),
      },
      scriptArgs,
    );
  };
}

const keysOf = (args: readonly Buffer[]): readonly Buffer[] =>
  parseScriptArguments(args, false, badCount).keys;

const rejectCrossShard = createCrossShardRejection(keysOf);

const common = { flags: ['noscript'], group: 'scripting', since: '7.0.0' } as const;
const writeDefaults = { ...common, flags: ['noscript', 'write'] } as const;

const functionSubcommands: readonly Command[] = [
  {
    ...common,
    name: 'load',
    arity: -3,
    flags: ['write', 'denyoom', 'noscript'],
    summary: 'Create a function with the given arguments (name, code, description)',
    syntax: '[REPLACE] function-code',
    handler: load,
  },
  {
    ...writeDefaults,
    name: 'delete',
    arity: 3,
    summary: 'Delete a function by name',
    syntax: 'library-name',
    handler: deleteLibrary,
  },
  {
    ...writeDefaults,
    name: 'flush',
    arity: -2,
    summary: 'Delete all functions',
    syntax: '[ASYNC | SYNC]',
    handler: flush,
  },
  {
    ...common,
    name: 'dump',
    arity: 2,
    summary: 'Dump all functions into a serialized binary payload',
    syntax: '',
    handler: dumpLibraries,
  },
  {
    ...common,
    name: 'restore',
    arity: -3,
    flags: ['write', 'denyoom', 'noscript'],
    summary: 'Restore all the functions on the given payload',
    syntax: 'serialized-value [FLUSH | APPEND | REPLACE]',
    handler: restoreLibraries,
  },
  {
    ...common,
    name: 'list',
    arity: -2,
    summary: 'List information about all the functions',
    syntax: '[LIBRARYNAME library-name-pattern] [WITHCODE]',
    handler: list,
  },
  {
    ...common,
    name: 'stats',
    arity: 2,
    flags: ['noscript', 'allow_busy'],
    summary:
      'Return information about the function currently running (name, description, duration)',
    syntax: '',
    handler: stats,
  },
  {
    ...common,
    name: 'kill',
    arity: 2,
    flags: ['noscript', 'allow_busy'],
    summary: 'Kill the function currently in execution',
    syntax: '',
    handler: killHandler('function'),
  },
  helpSubcommand('scripting', '7.0.0'),
];

const callFlags = [
  'noscript',
  'skip_monitor',
  'no_mandatory_keys',
  'stale',
  'movablekeys',
] as const;

export const functionCommands: readonly Command[] = [
  {
    name: 'function',
    arity: -2,
    flags: [],
    group: 'scripting',
    since: '7.0.0',
    summary: 'A container for function commands',
    syntax: '',
    subcommands: functionSubcommands,
  },
  {
    name: 'fcall',
    arity: -3,
    flags: callFlags,
    keyCountAt: 2,
    overlaps: 'after-execution',
    group: 'scripting',
    since: '7.0.0',
    summary: 'Invoke a function',
    syntax: 'function numkeys [key [key ...]] [arg [arg ...]]',
    handler: createQueuedScriptHandler(fcallHandler(false), keysOf, rejectCrossShard),
  },
  {
    name: 'fcall_ro',
    arity: -3,
    flags: ['readonly', ...callFlags],
    keyCountAt: 2,
    overlaps: 'after-execution',
    group: 'scripting',
    since: '7.0.0',
    summary: 'Invoke a read-only function',
    syntax: 'function numkeys [key [key ...]] [arg [arg ...]]',
    handler: createQueuedScriptHandler(fcallHandler(true), keysOf, rejectCrossShard),
  },
];
