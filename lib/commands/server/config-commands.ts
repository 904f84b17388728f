/**
 * CONFIG subcommands. They cover Redynamo's own directives and the Redis directives that clients
 * query.
 */

import { emptyBytes } from '../../base/bytes.ts';
import { RedisError, syntaxError } from '../../base/errors.ts';
import { globMatches } from '../../base/glob.ts';
import { decodeLossless, encodeLossless } from '../../base/lossless-utf8.ts';
import { andThen, type MaybePromise } from '../../base/maybe-promise.ts';
import { MapReply, ok, type Reply } from '../../redis/resp/reply.ts';
import type { Command, CommandContext } from '../core/command.ts';
import type { UserUpdate } from '../core/deps.ts';
import { helpSubcommand } from '../core/help.ts';
import { isProtectedActionAllowed } from './protected-actions.ts';

function get({ deps }: CommandContext, args: readonly Buffer[]): Reply {
  const patterns = args.slice(2);
  const named = deps.settings.all().filter(([name]) => {
    const text = Buffer.from(name);
    return patterns.some((pattern) => globMatches(pattern, text, true));
  });
  return new MapReply(named.map(([name, value]) => [name, encodeLossless(value)]));
}

function set(call: CommandContext, args: readonly Buffer[]): MaybePromise<Reply> {
  const { deps, session } = call;
  if (args.length % 2 !== 0) throw new RedisError(syntaxError);
  const pairs: (readonly [string, string])[] = [];
  for (let at = 2; at + 1 < args.length; at += 2) {
    const [name = emptyBytes, value = emptyBytes] = args.slice(at, at + 2);
    pairs.push([decodeLossless(name).toLowerCase(), decodeLossless(value)]);
  }
  const isProtected = pairs.some(([name]) => name === 'dbfilename');
  if (isProtected && !isProtectedActionAllowed({ deps, session }, 'enable-protected-configs')) {
    throw new RedisError(
      "ERR CONFIG SET failed (possibly related to argument 'dbfilename') - " +
        "can't set protected config",
    );
  }
  return andThen(deps.settings.tryOut?.(pairs), () => apply(call, pairs));
}

function apply(
  { deps, session }: CommandContext,
  pairs: readonly (readonly [string, string])[],
): MaybePromise<Reply> {
  const { ringUsers } = deps.cluster;
  if (ringUsers === undefined || !pairs.some(([name]) => name === 'requirepass')) {
    deps.settings.set(pairs);
    return ok;
  }
  const plan = (): readonly UserUpdate[] => {
    const { users } = deps.connections;
    deps.settings.set(pairs);
    return [
      { name: users.default.name, kind: 'edit', rules: ['resetpass', ...users.passwordRules()] },
    ];
  };
  return ringUsers.update(session, plan).then(() => ok);
}

function resetStatistics({ deps, statistics, commands }: CommandContext): Reply {
  statistics.reset();
  for (const { counters } of commands.all) counters.reset();
  const { traffic } = deps.connections;
  traffic.connectionsReceived = 0;
  traffic.connectionsRejected = 0;
  traffic.bytesRead = 0;
  traffic.bytesWritten = 0;
  traffic.outputLimitDisconnections = 0;
  traffic.queryLimitDisconnections = 0;
  deps.metrics.resetStatistics();
  return ok;
}

function rewrite({ deps }: CommandContext): Reply {
  const { file, lines, defaultLine } = deps.connections.users;
  const directives = deps.settings.rewrite(file === undefined ? lines : [], defaultLine);
  deps.system.log.notice('the configuration file has been rewritten');
  if (directives.length > 0) {
    deps.system.log.warning(
      'CONFIG REWRITE did not save changes to directives that come from environment variables ' +
        'or value files; update those before the next restart',
      { directives },
    );
  }
  return ok;
}

const common = { flags: ['admin', 'noscript', 'loading', 'stale'], group: 'server' } as const;

const subcommands: readonly Command[] = [
  {
    ...common,
    name: 'get',
    arity: -3,
    since: '2.0.0',
    summary: 'Get the values of configuration parameters',
    syntax: 'parameter [parameter ...]',
    handler: get,
  },
  {
    ...common,
    name: 'set',
    arity: -4,
    since: '2.0.0',
    summary: 'Set configuration parameters to the given values',
    syntax: 'parameter value [parameter value ...]',
    handler: set,
  },
  {
    ...common,
    name: 'resetstat',
    arity: 2,
    since: '2.0.0',
    summary: 'Reset the stats returned by INFO',
    syntax: '',
    handler: resetStatistics,
  },
  {
    ...common,
    name: 'rewrite',
    arity: 2,
    since: '2.8.0',
    summary: 'Rewrite the configuration file with the current settings',
    syntax: '',
    handler: rewrite,
  },
  helpSubcommand('server', '5.0.0'),
];

export const configCommands: readonly Command[] = [
  {
    ...common,
    name: 'config',
    arity: -2,
    flags: [],
    since: '2.0.0',
    summary: 'A container for server configuration commands',
    syntax: '',
    subcommands,
  },
];
