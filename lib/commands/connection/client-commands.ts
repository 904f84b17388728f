/**
 * The CLIENT command. Error messages and the order of validation match Redis 7. LIST, INFO and KILL
 * are implemented in `client-list.ts`.
 */
import { RedisError, syntaxError } from '../../base/errors.ts';
import { ErrorReply, noReply, nullArray, ok, type Reply } from '../../redis/resp/reply.ts';
import type { Command, CommandContext } from '../core/command.ts';
import { helpSubcommand } from '../core/help.ts';
import { isKeyword, parseInt64Argument, parseIntegerInRange } from '../protocol/arguments.ts';
import { wrongSubcommand } from '../protocol/errors.ts';
import { clientInfo, clientKill, clientList } from './client-list.ts';
import {
  clientCaching,
  clientGetRedir,
  clientTracking,
  clientTrackingInfo,
} from './client-tracking.ts';
import { runOnAllMembers, sumIntegerReplies } from './ring-clients.ts';

/**
 * Validates and decodes a client name or library attribute, which must be printable ASCII without
 * spaces.
 */
export function parseClientAttribute(argument: Buffer, label: string): string {
  if (argument.every((byte) => byte >= 0x21 && byte <= 0x7e)) return argument.toString('latin1');
  throw new RedisError(`ERR ${label} cannot contain spaces, newlines or special characters.`);
}

function setInfo({ session }: CommandContext, args: readonly Buffer[]): Reply {
  const [, , option, value] = args;
  if (option === undefined || value === undefined) throw new RedisError(syntaxError);
  if (isKeyword(option, 'lib-name')) session.libraryName = parseClientAttribute(value, 'lib-name');
  else if (isKeyword(option, 'lib-ver'))
    session.libraryVersion = parseClientAttribute(value, 'lib-ver');
  else throw new RedisError(`ERR Unrecognized option '${option}'`);
  return ok;
}

function parseOnOff(argument: Buffer | undefined): boolean {
  if (isKeyword(argument, 'on')) return true;
  if (isKeyword(argument, 'off')) return false;
  throw new RedisError(syntaxError);
}

function replyMode({ session }: CommandContext, args: readonly Buffer[]): Reply {
  const mode = args[2];
  if (isKeyword(mode, 'on')) session.replies = 'on';
  else if (isKeyword(mode, 'off')) session.replies = 'off';
  else if (isKeyword(mode, 'skip')) session.replies = session.replies === 'off' ? 'off' : 'skip';
  else throw new RedisError(syntaxError);
  return session.replies === 'on' ? ok : noReply;
}

function pause(call: CommandContext, args: readonly Buffer[]): Reply {
  const [, , duration, mode] = args;
  if (duration === undefined || args.length > 4) {
    throw new RedisError(wrongSubcommand('client', args[1]));
  }
  if (mode !== undefined && !isKeyword(mode, 'write') && !isKeyword(mode, 'all')) {
    throw new RedisError('ERR CLIENT PAUSE mode must be WRITE or ALL');
  }
  const text = 'ERR timeout is not an integer or out of range';
  const durationMs = parseIntegerInRange(duration, -Infinity, maxPauseMs, text);
  if (durationMs < 0) throw new RedisError('ERR timeout is negative');
  const nowMs = call.deps.system.clock.monotonicMs();
  call.pause.begin(isKeyword(mode, 'write') ? 'write' : 'all', durationMs, nowMs);
  return ok;
}

/** The longest delay that a timer supports, about 24 days. */
const maxPauseMs = 2 ** 31 - 1;

function unblock({ deps }: CommandContext, args: readonly Buffer[]): Reply {
  const [, , id, reason] = args;
  if (id === undefined || args.length > 4) {
    throw new RedisError(wrongSubcommand('client', args[1]));
  }
  if (reason !== undefined && !isKeyword(reason, 'timeout') && !isKeyword(reason, 'error')) {
    throw new RedisError('ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR');
  }
  const client = deps.connections.clients.byId(Number(parseInt64Argument(id)));
  const wait = client?.session.wait;
  if (wait === undefined) return 0;
  wait.end(isKeyword(reason, 'error') ? unblocked : nullArray);
  return 1;
}

const unblocked = new ErrorReply('UNBLOCKED client unblocked via CLIENT UNBLOCK');

const userFlags = ['noscript', 'loading', 'stale'] as const;
const adminFlags = ['admin', 'noscript', 'loading', 'stale'] as const;
const common = { group: 'connection' } as const;

const subcommands: readonly Command[] = [
  {
    ...common,
    name: 'id',
    arity: 2,
    flags: userFlags,
    since: '5.0.0',
    summary: 'Returns the client ID for the current connection',
    syntax: '',
    handler: ({ session }) => session.id,
  },
  {
    ...common,
    name: 'getname',
    arity: 2,
    flags: userFlags,
    since: '2.6.9',
    summary: 'Get the current connection name',
    syntax: '',
    handler: ({ session }) => (session.name === '' ? null : session.name),
  },
  {
    ...common,
    name: 'setname',
    arity: 3,
    flags: userFlags,
    since: '2.6.9',
    summary: 'Set the current connection name',
    syntax: 'connection-name',
    handler: ({ session }, args) => {
      session.name = parseClientAttribute(args[2] ?? Buffer.alloc(0), 'Client names');
      return ok;
    },
  },
  {
    ...common,
    name: 'setinfo',
    arity: 4,
    flags: userFlags,
    since: '7.2.0',
    summary: 'Set information specific to the client or connection',
    syntax: '<LIB-NAME libname | LIB-VER libver>',
    handler: setInfo,
  },
  {
    ...common,
    name: 'info',
    arity: 2,
    flags: userFlags,
    since: '6.2.0',
    summary: 'Returns information about the current client connection',
    syntax: '',
    handler: clientInfo,
  },
  {
    ...common,
    name: 'list',
    arity: -2,
    flags: adminFlags,
    since: '2.4.0',
    summary: 'Get the list of client connections',
    syntax: '[TYPE <NORMAL | MASTER | REPLICA | PUBSUB>] [ID client-id [client-id ...]]',
    allowedFromPeers: true,
    handler: clientList,
  },
  {
    ...common,
    name: 'kill',
    arity: -3,
    flags: adminFlags,
    since: '2.4.0',
    summary: 'Kill the connection of a client',
    syntax:
      '<ip:port | [ID client-id] [TYPE <NORMAL | MASTER | REPLICA | PUBSUB>] [USER username] ' +
      '[ADDR ip:port] [LADDR ip:port] [SKIPME yes/no] [MAXAGE seconds]>',
    allowedFromPeers: true,
    handler: clientKill,
  },
  {
    ...common,
    name: 'reply',
    arity: 3,
    flags: userFlags,
    since: '3.2.0',
    summary: 'Instruct the server whether to reply to commands',
    syntax: '<ON | OFF | SKIP>',
    handler: replyMode,
  },
  {
    ...common,
    name: 'no-evict',
    arity: 3,
    flags: adminFlags,
    since: '7.0.0',
    summary: 'Set client eviction mode for the current connection',
    syntax: '<ON | OFF>',
    handler: ({ session }, args) => {
      session.noEvict = parseOnOff(args[2]);
      return ok;
    },
  },
  {
    ...common,
    name: 'no-touch',
    arity: 3,
    flags: userFlags,
    since: '7.2.0',
    summary: 'Controls whether commands sent by the client will alter the LRU/LFU of the keys',
    syntax: '<ON | OFF>',
    handler: ({ session }, args) => {
      session.noTouch = parseOnOff(args[2]);
      return ok;
    },
  },
  {
    ...common,
    name: 'pause',
    arity: -3,
    flags: adminFlags,
    since: '2.9.50',
    summary: 'Stop processing commands from clients for some time',
    syntax: 'timeout [WRITE | ALL]',
    handler: pause,
  },
  {
    ...common,
    name: 'unpause',
    arity: 2,
    flags: adminFlags,
    since: '6.2.0',
    summary: 'Resume processing of clients that were paused',
    syntax: '',
    handler: (call) => {
      call.pause.end();
      return ok;
    },
  },
  {
    ...common,
    name: 'unblock',
    arity: -3,
    flags: adminFlags,
    since: '5.0.0',
    summary: 'Unblock a client blocked in a blocking command from a different connection',
    syntax: 'client-id [TIMEOUT | ERROR]',
    allowedFromPeers: true,
    handler: runOnAllMembers(unblock, sumIntegerReplies),
  },
  {
    ...common,
    name: 'getredir',
    arity: 2,
    flags: userFlags,
    since: '6.0.0',
    summary: 'Get tracking notifications redirection client ID if any',
    syntax: '',
    handler: clientGetRedir,
  },
  {
    ...common,
    name: 'trackinginfo',
    arity: 2,
    flags: userFlags,
    since: '6.2.0',
    summary:
      'Return information about server assisted client side caching for the current connection',
    syntax: '',
    handler: clientTrackingInfo,
  },
  {
    ...common,
    name: 'tracking',
    arity: -3,
    flags: userFlags,
    since: '6.0.0',
    summary: 'Enable or disable server assisted client side caching support',
    syntax:
      '<ON | OFF> [REDIRECT client-id] [PREFIX prefix [PREFIX prefix ...]] [BCAST] [OPTIN] ' +
      '[OPTOUT] [NOLOOP]',
    handler: clientTracking,
  },
  {
    ...common,
    name: 'caching',
    arity: 3,
    flags: userFlags,
    since: '6.0.0',
    summary: 'Instruct the server about tracking or not keys in the next request',
    syntax: '<YES | NO>',
    handler: clientCaching,
  },
  helpSubcommand('connection', '5.0.0'),
];

export const clientCommands: readonly Command[] = [
  {
    ...common,
    name: 'client',
    arity: -2,
    flags: [],
    since: '2.4.0',
    summary: 'A container for client connection commands',
    syntax: '',
    subcommands,
  },
];
