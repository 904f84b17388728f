/** The EVAL family and SCRIPT. See `run-script.ts` for script execution. */
import { mapKey } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { andThen, type MaybePromise } from '../../base/maybe-promise.ts';
import type { Script, ScriptFlag } from '../../redis/lua/host.ts';
import { sha1 as sha1Of } from '../../redis/lua/sha1.ts';
import { parseScriptShebang } from '../../redis/lua/shebang.ts';
import { ok, type Reply } from '../../redis/resp/reply.ts';
import type { Command, CommandContext, Handler } from '../core/command.ts';
import { helpSubcommand } from '../core/help.ts';
import type { CommandMetadata } from '../metadata/command-metadata.ts';
import { argument, isKeyword } from '../protocol/arguments.ts';
import type { CachedScript } from '../script-cache/script-cache.ts';
import { currentTransaction } from '../transactions/atomic-handler.ts';
import { createCrossShardRejection } from '../transactions/cross-shard.ts';
import { killHandler } from './kill-scripts.ts';
import { parseScriptArguments, runScript } from './run-script.ts';
import { createQueuedScriptHandler } from './script-queue.ts';

const noScript = 'NOSCRIPT No matching script. Please use EVAL.';

const keysOf = (args: readonly Buffer[]): readonly Buffer[] =>
  parseScriptArguments(args, false).keys;

const rejectCrossShard = createCrossShardRejection(keysOf);

function evalHandler(isReadOnly: boolean): Handler {
  return (call, args) => {
    const source = argument(args, 1);
    const matchesSource = (cached: Script): boolean => cached.sha1 === sha1Of(source);
    // Cache the script only on the first attempt, because a later SCRIPT FLUSH in the same
    // transaction is not repeated on a restart either.
    const script = currentTransaction(call).memoize(
      'source',
      () => call.scripts.add(source, 'evaluated'),
      matchesSource,
    );
    return runScript(call, script, parseScriptArguments(args, isReadOnly));
  };
}

/** Looks a script up in the local cache, and then on the other members. */
function find(
  { deps, scripts }: CommandContext,
  sha1: string,
): MaybePromise<CachedScript | undefined> {
  const cached = scripts.find(sha1);
  if (cached !== undefined || !/^[0-9a-f]{40}$/.test(sha1)) return cached;
  return andThen(deps.cluster.scriptExchange.find(sha1), (source) => {
    if (source !== undefined) scripts.learn(source);
    return scripts.find(sha1);
  });
}

/** Returns the flags of the script of an EVAL or EVALSHA request, if it exists and has a shebang. */
export function flagsOfScript(
  call: CommandContext,
  { row }: CommandMetadata,
  args: readonly Buffer[],
): MaybePromise<ReadonlySet<ScriptFlag> | undefined> {
  const script = mapKey(argument(args, 1));
  if (row.takesScriptSource) return parseScriptShebang(script).flags;
  return andThen(find(call, script.toLowerCase()), (found) => found?.script.flags);
}

function evalshaHandler(isReadOnly: boolean): Handler {
  return (call, args) => {
    const sha1 = mapKey(argument(args, 1)).toLowerCase();
    const found = call.txn?.memoize('script', () => find(call, sha1));
    if (found === undefined) throw new RedisError(noScript);
    return runScript(call, found.script, parseScriptArguments(args, isReadOnly));
  };
}

function load(call: CommandContext, args: readonly Buffer[]): MaybePromise<Reply> {
  const source = argument(args, 2);
  const { sha1 } = call.scripts.add(source, 'loaded');
  return andThen(call.deps.cluster.scriptExchange.share(source), () => sha1);
}

async function exists(call: CommandContext, args: readonly Buffer[]): Promise<Reply> {
  const names = args.slice(2).map((sha1) => sha1.toString('latin1').toLowerCase());
  const found = await Promise.all(names.map((sha1) => find(call, sha1)));
  return found.map((script) => (script === undefined ? 0 : 1));
}

function flush({ scripts, deps }: CommandContext, args: readonly Buffer[]): MaybePromise<Reply> {
  const [, , mode] = args;
  if (
    args.length > 3 ||
    (mode !== undefined && !isKeyword(mode, 'async') && !isKeyword(mode, 'sync'))
  ) {
    throw new RedisError('ERR SCRIPT FLUSH only support SYNC|ASYNC option');
  }
  scripts.flush();
  return andThen(deps.cluster.scriptExchange.flush(), () => ok);
}

const debug: Handler = (_call, args) => {
  if (isKeyword(args[2], 'no')) return ok;
  if (isKeyword(args[2], 'yes') || isKeyword(args[2], 'sync')) {
    throw new RedisError('ERR script debugging is not supported');
  }
  throw new RedisError('ERR Use SCRIPT DEBUG YES/SYNC/NO');
};

const scriptFlags = ['noscript', 'skip_monitor', 'no_mandatory_keys'] as const;
const readOnlyFlags = ['readonly', ...scriptFlags] as const;

function defineEvalCommand(
  row: Pick<Command, 'name' | 'takesScriptSource' | 'since' | 'summary' | 'syntax'>,
  handler: Handler,
  isReadOnly: boolean,
): Command {
  return {
    ...row,
    arity: -3,
    flags: [...(isReadOnly ? readOnlyFlags : scriptFlags), 'stale', 'movablekeys'],
    keyCountAt: 2,
    overlaps: 'after-execution',
    group: 'scripting',
    handler: createQueuedScriptHandler(handler, keysOf, rejectCrossShard),
  };
}

const common = { flags: ['noscript'], group: 'scripting' } as const;

const scriptSubcommands: readonly Command[] = [
  {
    ...common,
    name: 'load',
    arity: 3,
    flags: ['noscript', 'stale'],
    since: '2.6.0',
    summary: 'Load the specified Lua script into the script cache',
    syntax: 'script',
    handler: load,
  },
  {
    ...common,
    name: 'exists',
    arity: -3,
    since: '2.6.0',
    summary: 'Check existence of scripts in the script cache',
    syntax: 'sha1 [sha1 ...]',
    handler: exists,
  },
  {
    ...common,
    name: 'flush',
    arity: -2,
    since: '2.6.0',
    summary: 'Remove all the scripts from the script cache',
    syntax: '[ASYNC | SYNC]',
    handler: flush,
  },
  {
    ...common,
    name: 'kill',
    arity: 2,
    flags: ['noscript', 'allow_busy'],
    since: '2.6.0',
    summary: 'Kill the script currently in execution',
    syntax: '',
    handler: killHandler('script'),
  },
  {
    ...common,
    name: 'debug',
    arity: 3,
    since: '3.2.0',
    summary: 'Set the debug mode for executed scripts',
    syntax: '<YES | SYNC | NO>',
    handler: debug,
  },
  helpSubcommand('scripting', '5.0.0'),
];

export const scriptCommands: readonly Command[] = [
  defineEvalCommand(
    {
      name: 'eval',
      takesScriptSource: true,
      since: '2.6.0',
      summary: 'Execute a Lua script server side',
      syntax: 'script numkeys [key [key ...]] [arg [arg ...]]',
    },
    evalHandler(false),
    false,
  ),
  defineEvalCommand(
    {
      name: 'evalsha',
      since: '2.6.0',
      summary: 'Execute a Lua script server side',
      syntax: 'sha1 numkeys [key [key ...]] [arg [arg ...]]',
    },
    evalshaHandler(false),
    false,
  ),
  defineEvalCommand(
    {
      name: 'eval_ro',
      takesScriptSource: true,
      since: '7.0.0',
      summary: 'Execute a read-only Lua script server side',
      syntax: 'script numkeys [key [key ...]] [arg [arg ...]]',
    },
    evalHandler(true),
    true,
  ),
  defineEvalCommand(
    {
      name: 'evalsha_ro',
      since: '7.0.0',
      summary: 'Execute a read-only Lua script server side',
      syntax: 'sha1 numkeys [key [key ...]] [arg [arg ...]]',
    },
    evalshaHandler(true),
    true,
  ),
  {
    name: 'script',
    arity: -2,
    flags: [],
    group: 'scripting',
    since: '2.6.0',
    summary: 'A container for Lua scripts management commands',
    syntax: '',
    subcommands: scriptSubcommands,
  },
];
