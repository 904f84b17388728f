/** Server commands: INFO, TIME, ROLE and DEBUG SLEEP. */

import { RedisError } from '../../base/errors.ts';
import { Deferred, type MaybePromise } from '../../base/maybe-promise.ts';
import { type Reply, SimpleString } from '../../redis/resp/reply.ts';
import { type Command, type CommandContext, stableAcrossRetries } from '../core/command.ts';
import { helpSubcommand } from '../core/help.ts';
import { isKeyword } from '../protocol/arguments.ts';
import { wrongSubcommand } from '../protocol/errors.ts';
import { isListedAsReplica, replicaRole } from '../sentinel/replica-role.ts';
import { info } from './info.ts';
import { isProtectedActionAllowed } from './protected-actions.ts';
import { waitAofCommand, waitCommand } from './wait.ts';

function time(call: CommandContext): Reply {
  // Read the clock again on each transaction attempt, because other clients may have stored later
  // times. Reuse the previous value only if the script derives key names from it.
  const shouldReuse = (): boolean => call.txn?.hasDiverged === true;
  const nowUs = stableAcrossRetries(call, 'time', () => call.deps.server.timeUs(), shouldReuse);
  return [String(Math.floor(nowUs / 1e6)), String(nowUs % 1e6)];
}

const debugNotAllowed =
  'ERR DEBUG command not allowed. If the enable-debug-command option is set to "local", you can ' +
  'run it from a local connection, otherwise you need to set this option in the configuration ' +
  'file, and then restart the server.';

/** DEBUG SLEEP blocks only the calling connection. Other clients are still served. */
function debug({ session, deps }: CommandContext, args: readonly Buffer[]): MaybePromise<Reply> {
  if (!isProtectedActionAllowed({ deps, session }, 'enable-debug-command')) {
    throw new RedisError(debugNotAllowed);
  }
  const [, word, duration] = args;
  if (!isKeyword(word, 'sleep') || duration === undefined || args.length > 3) {
    throw new RedisError(wrongSubcommand('debug', word));
  }
  const seconds = Number(duration.toString());
  const slept = new Deferred<Reply>();
  deps.system.timers.after(Math.min(Math.max(seconds || 0, 0), maxSleepSeconds) * 1000, () =>
    slept.resolve(new SimpleString('OK')),
  );
  return slept;
}

const maxSleepSeconds = 86_400;

const common = { group: 'server' } as const;

/** Clients call MODULE LIST for feature detection. */
const moduleSubcommands: readonly Command[] = [
  {
    ...common,
    name: 'list',
    arity: 2,
    flags: ['admin', 'noscript'],
    since: '4.0.0',
    summary: 'List the loaded modules (always empty)',
    syntax: '',
    handler: () => [],
  },
  helpSubcommand('server', '5.0.0'),
];

export const serverCommands: readonly Command[] = [
  {
    ...common,
    name: 'info',
    arity: -1,
    flags: ['loading', 'stale'],
    since: '1.0.0',
    summary: 'Get information and statistics about the server',
    syntax: '[section [section ...]]',
    handler: info,
  },
  {
    ...common,
    name: 'time',
    arity: 1,
    flags: ['loading', 'stale', 'fast'],
    since: '2.6.0',
    summary: 'Return the current server time',
    syntax: '',
    handler: time,
  },
  {
    ...common,
    name: 'role',
    arity: 1,
    flags: ['noscript', 'loading', 'stale', 'fast'],
    since: '2.8.12',
    summary: 'Return the role of the instance in the context of replication',
    syntax: '',
    handler: (call) =>
      call.deps.imports?.role() ??
      (isListedAsReplica(call) ? replicaRole(call) : ['master', 0, []]),
  },
  {
    ...common,
    name: 'debug',
    arity: -2,
    flags: ['admin', 'noscript', 'loading', 'stale'],
    since: '1.0.0',
    summary: 'Block this connection for the given time, for testing',
    syntax: 'SLEEP seconds',
    handler: debug,
  },
  {
    ...common,
    name: 'module',
    arity: -2,
    flags: [],
    since: '4.0.0',
    summary: 'A container for module commands',
    syntax: '',
    subcommands: moduleSubcommands,
  },
  {
    ...common,
    name: 'bgrewriteaof',
    arity: 1,
    flags: ['admin', 'noscript', 'no_async_loading'],
    since: '1.0.0',
    summary: 'Accepted for compatibility; the commit log is compacted continuously',
    syntax: '',
    handler: () => new SimpleString('Background append only file rewriting started'),
  },
  waitCommand,
  waitAofCommand,
];
