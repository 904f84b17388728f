/** The EVAL family and SCRIPT. See `run-script.ts` for script execution. */
import { mapKey } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { andThen, type MaybePromise } from '../../base/later.ts';
import type { Script } from '../../redis/lua/host.ts';
import { sha1 as sha1Of } from '../../redis/lua/sha1.ts';
import { ok, type Reply } from '../../redis/resp/reply.ts';
import type { Call, Command, Handler } from '../core/command.ts';
import { helpSubcommand } from '../core/help.ts';
import { argument, isWord } from '../protocol/arguments.ts';
import type { KnownScript } from '../script-cache/script-cache.ts';
import { noOwnerOfAll, refusingApart } from '../transactions/apart.ts';
import { unitOf } from '../transactions/together.ts';
import { kill, runScript, scriptArguments } from './run-script.ts';
import { inLine } from './script-line.ts';

const noScript = 'NOSCRIPT No matching script. Please use EVAL.';

const keysOf = (args: readonly Buffer[]): readonly Buffer[] => scriptArguments(args, false).keys;

const apart = refusingApart(keysOf, noOwnerOfAll('script'));

function bySource(isReadOnly: boolean): Handler {
  return (call, args) => {
    const source = argument(args, 1);
    const isIt = (kept: Script): boolean => kept.sha1 === sha1Of(source);
    // Cache the script only on the first attempt, because a later SCRIPT FLUSH in the same
    // transaction is not repeated on a restart either.
    const script = unitOf(call).memoize(
      'source',
      () => call.scripts.take(source, 'evaluated'),
      isIt,
    );
    return runScript(call, script, scriptArguments(args, isReadOnly));
  };
}

/** Looks a script up in the local cache, and then on the other members. */
function find({ ports, scripts }: Call, sha1: string): MaybePromise<KnownScript | undefined> {
  const known = scripts.find(sha1);
  if (known !== undefined || !/^[0-9a-f]{40}$/.test(sha1)) return known;
  return andThen(ports.cluster.otherScripts.find(sha1), (source) => {
    if (source !== undefined) scripts.learn(source);
    return scripts.find(sha1);
  });
}

function bySha1(isReadOnly: boolean): Handler {
  return (call, args) => {
    const sha1 = mapKey(argument(args, 1)).toLowerCase();
    const found = call.unit?.memoize('script', () => find(call, sha1));
    if (found === undefined) throw new RedisError(noScript);
    return runScript(call, found.script, scriptArguments(args, isReadOnly));
  };
}

function load(call: Call, args: readonly Buffer[]): MaybePromise<Reply> {
  const source = argument(args, 2);
  const { sha1 } = call.scripts.take(source, 'loaded');
  return andThen(call.ports.cluster.otherScripts.share(source), () => sha1);
}

async function exists(call: Call, args: readonly Buffer[]): Promise<Reply> {
  const names = args.slice(2).map((sha1) => sha1.toString('latin1').toLowerCase());
  const found = await Promise.all(names.map((sha1) => find(call, sha1)));
  return found.map((script) => (script === undefined ? 0 : 1));
}

function flush({ scripts, ports }: Call, args: readonly Buffer[]): MaybePromise<Reply> {
  const [, , mode] = args;
  if (args.length > 3 || (mode !== undefined && !isWord(mode, 'async') && !isWord(mode, 'sync'))) {
    throw new RedisError('ERR SCRIPT FLUSH only support SYNC|ASYNC option');
  }
  scripts.flush();
  return andThen(ports.cluster.otherScripts.flush(), () => ok);
}

const debug: Handler = (_call, args) => {
  if (isWord(args[2], 'no')) return ok;
  if (isWord(args[2], 'yes') || isWord(args[2], 'sync')) {
    throw new RedisError('ERR script debugging is not supported');
  }
  throw new RedisError('ERR Use SCRIPT DEBUG YES/SYNC/NO');
};

const scriptFlags = ['noscript', 'skip_monitor', 'no_mandatory_keys'] as const;
const readingFlags = ['readonly', ...scriptFlags] as const;

function evaluating(
  row: Pick<Command, 'name' | 'takesSource' | 'since' | 'summary' | 'syntax'>,
  handler: Handler,
  isReadOnly: boolean,
): Command {
  return {
    ...row,
    arity: -3,
    flags: [...(isReadOnly ? readingFlags : scriptFlags), 'stale', 'movablekeys'],
    keyCountAt: 2,
    overlaps: 'when decided',
    group: 'scripting',
    handler: inLine(handler, keysOf, apart),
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
    handler: kill,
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
  evaluating(
    {
      name: 'eval',
      takesSource: true,
      since: '2.6.0',
      summary: 'Execute a Lua script server side',
      syntax: 'script numkeys [key [key ...]] [arg [arg ...]]',
    },
    bySource(false),
    false,
  ),
  evaluating(
    {
      name: 'evalsha',
      since: '2.6.0',
      summary: 'Execute a Lua script server side',
      syntax: 'sha1 numkeys [key [key ...]] [arg [arg ...]]',
    },
    bySha1(false),
    false,
  ),
  evaluating(
    {
      name: 'eval_ro',
      takesSource: true,
      since: '7.0.0',
      summary: 'Execute a read-only Lua script server side',
      syntax: 'script numkeys [key [key ...]] [arg [arg ...]]',
    },
    bySource(true),
    true,
  ),
  evaluating(
    {
      name: 'evalsha_ro',
      since: '7.0.0',
      summary: 'Execute a read-only Lua script server side',
      syntax: 'sha1 numkeys [key [key ...]] [arg [arg ...]]',
    },
    bySha1(true),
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
