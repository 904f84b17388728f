/**
 * Commands that manage a connection's user, protocol version and selected database. Error messages
 * and the order of validation match Redis 7.
 */

import { emptyBytes } from '../../base/bytes.ts';
import { RedisError, syntaxError } from '../../base/errors.ts';
import {
  ErrorReply,
  MapReply,
  ok,
  pong,
  type Reply,
  SimpleString,
} from '../../redis/resp/reply.ts';
import { logAuthFailure } from '../acl/denials.ts';
import type { Command, CommandContext } from '../core/command.ts';
import {
  isKeyword,
  OptionReader,
  parseDatabaseIndex,
  parseIntegerInRange,
} from '../protocol/arguments.ts';
import { notAllowedInClusterError, wrongArgumentCount } from '../protocol/errors.ts';
import { redisVersionOf } from '../protocol/redis-version.ts';
import { unsubscribeFromAll } from '../pubsub/subscription-state.ts';
import { isOnReplicaPort } from '../sentinel/replica-role.ts';
import { isResp2Subscriber } from '../session/session.ts';
import { defaultUserName } from '../session/users.ts';
import { isClusterEnabled } from '../settings/settings.ts';
import { resetMultiState } from '../transactions/transactions.ts';
import { parseClientAttribute } from './client-commands.ts';

const wrongPassword = 'WRONGPASS invalid username-password pair or user is disabled.';
const noPasswordConfigured =
  'ERR AUTH <password> called without any password configured for the default user. ' +
  'Are you sure your configuration is correct?';
const helloNeedsAuth =
  'NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO ' +
  'AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol ' +
  'version at the same time';

const invalidProtocol = 'ERR Protocol version is not an integer or out of range';

/** Authenticates the connection as the named user, or throws WRONGPASS. */
function authenticate(
  call: CommandContext,
  command: Buffer | undefined,
  name: string,
  password: Buffer,
): void {
  const { session, deps } = call;
  const user = deps.connections.users.authenticate(name, password);
  if (user === undefined) {
    logAuthFailure(call, command, name);
    deps.system.log.warning('client authentication failed', { client: session.address });
    throw new RedisError(wrongPassword);
  }
  session.user = user;
  session.authenticated = true;
}

function auth(call: CommandContext, args: readonly Buffer[]): Reply {
  const [, first, second] = args;
  if (first === undefined || args.length > 3) throw new RedisError(syntaxError);
  if (second === undefined && call.deps.connections.users.default.rights.nopass) {
    throw new RedisError(noPasswordConfigured);
  }
  if (second === undefined) authenticate(call, args[0], defaultUserName, first);
  else authenticate(call, args[0], first.toString('latin1'), second);
  return ok;
}

function parseProtocol(argument: Buffer): 2 | 3 {
  const version = parseIntegerInRange(argument, -Infinity, Infinity, invalidProtocol);
  if (version === 2 || version === 3) return version;
  throw new RedisError('NOPROTO unsupported protocol version');
}

/**
 * HELLO [protover [AUTH user password] [SETNAME name]]. The session changes only if every option is
 * valid.
 */
function hello(call: CommandContext, args: readonly Buffer[]): Reply {
  const { session, deps } = call;
  const protocol = args[1] === undefined ? undefined : parseProtocol(args[1]);
  let name: string | undefined;
  let credentials: readonly [string, Buffer] | undefined;
  for (let at = 2; at < args.length; at += 1) {
    const remaining = args.length - 1 - at;
    const option = new OptionReader(args, at + 1);
    if (isKeyword(args[at], 'auth') && remaining >= 2) {
      credentials = [option.value().toString('latin1'), option.value()];
      at += 2;
    } else if (isKeyword(args[at], 'setname') && remaining >= 1) {
      name = parseClientAttribute(option.value(), 'Client names');
      at += 1;
    } else throw new RedisError(`ERR Syntax error in HELLO option '${args[at]}'`);
  }
  if (credentials !== undefined) authenticate(call, args[0], ...credentials);
  if (!session.authenticated) throw new RedisError(helloNeedsAuth);
  if (name !== undefined) session.name = name;
  if (protocol !== undefined) session.protocol = protocol;
  return new MapReply([
    ['server', 'redis'],
    ['version', redisVersionOf(deps).text],
    ['proto', session.protocol],
    ['id', session.id],
    ['mode', deps.server.mode ?? (isClusterEnabled(deps) ? 'cluster' : 'standalone')],
    ['role', isOnReplicaPort(call) ? 'replica' : 'master'],
    ['modules', []],
  ]);
}

/** As in Redis, PING returns the same error as other commands while the node cannot serve them. */
function ping({ session, deps }: CommandContext, args: readonly Buffer[]): Reply {
  if (args.length > 2) throw new RedisError(wrongArgumentCount('ping'));
  const outage = deps.health.outage();
  if (outage !== undefined) return new ErrorReply(outage);
  if (isResp2Subscriber(session)) return ['pong', args[1] ?? ''];
  return args[1] ?? pong;
}

function quit({ session }: CommandContext): Reply {
  session.closing = true;
  return ok;
}

function stopPushes({ session, deps, notifier, diagnostics }: CommandContext): void {
  const client = deps.connections.clients.byId(session.id);
  if (client === undefined) return;
  diagnostics.stopMonitor(client);
  if (session.caching !== undefined) notifier.caches.end(client);
}

/** Restores the state of a new connection. The reply is sent even after CLIENT REPLY OFF. */
function reset(call: CommandContext): Reply {
  const { session, deps } = call;
  resetMultiState(session);
  unsubscribeFromAll(call);
  stopPushes(call);
  deps.connections.users.resetSession(session);
  session.protocol = 2;
  session.db = 0;
  session.name = '';
  session.replies = 'on';
  session.r = undefined;
  session.w = undefined;
  session.strict = undefined;
  session.sloppyIncrements = undefined;
  session.sloppyReads = undefined;
  session.contexts = undefined;
  return new SimpleString('RESET');
}

function select({ session, deps }: CommandContext, args: readonly Buffer[]): Reply {
  const [, index = emptyBytes] = args;
  if (isClusterEnabled(deps) && parseIntegerInRange(index, -(2 ** 31), 2 ** 31 - 1) !== 0) {
    throw new RedisError(notAllowedInClusterError('SELECT'));
  }
  session.db = parseDatabaseIndex(index, deps.settings.number('databases'));
  return ok;
}

const handshakeFlags = ['noscript', 'loading', 'stale', 'fast', 'no_auth', 'allow_busy'] as const;
const common = { group: 'connection' } as const;

export const connectionCommands: readonly Command[] = [
  {
    ...common,
    name: 'hello',
    arity: -1,
    flags: handshakeFlags,
    since: '6.0.0',
    summary: 'Handshake with Redis',
    syntax: '[protover [AUTH username password] [SETNAME clientname]]',
    handler: hello,
  },
  {
    ...common,
    name: 'auth',
    arity: -2,
    flags: handshakeFlags,
    since: '1.0.0',
    summary: 'Authenticate to the server',
    syntax: '[username] password',
    handler: auth,
  },
  {
    ...common,
    name: 'ping',
    arity: -1,
    flags: ['fast'],
    since: '1.0.0',
    summary: 'Ping the server',
    syntax: '[message]',
    overlaps: true,
    handler: ping,
  },
  {
    ...common,
    name: 'echo',
    arity: 2,
    flags: ['loading', 'stale', 'fast'],
    since: '1.0.0',
    summary: 'Echo the given string',
    syntax: 'message',
    overlaps: true,
    handler: (_call, args) => args[1] ?? null,
  },
  {
    ...common,
    name: 'quit',
    arity: -1,
    flags: handshakeFlags,
    since: '1.0.0',
    summary: 'Close the connection',
    syntax: '',
    handler: quit,
  },
  {
    ...common,
    name: 'reset',
    arity: 1,
    flags: handshakeFlags,
    since: '6.2.0',
    summary: 'Reset the connection',
    syntax: '',
    handler: reset,
  },
  {
    ...common,
    name: 'select',
    arity: 2,
    flags: ['loading', 'stale', 'fast'],
    since: '1.0.0',
    summary: 'Change the selected database for the current connection',
    syntax: 'index',
    handler: select,
  },
];
