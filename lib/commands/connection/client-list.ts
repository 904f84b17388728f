/** CLIENT LIST, CLIENT INFO and CLIENT KILL. */
import { RedisError, syntaxError } from '../../base/errors.ts';
import { andThen } from '../../base/maybe-promise.ts';
import { ok, type Reply, Verbatim } from '../../redis/resp/reply.ts';
import { formatClientInfo } from '../core/client-line.ts';
import type { CommandContext, Handler } from '../core/command.ts';
import type { CommandDeps } from '../core/deps.ts';
import {
  isKeyword,
  OptionReader,
  parseClampedInteger,
  parseIntegerInRange,
} from '../protocol/arguments.ts';
import type { Client } from '../session/clients.ts';
import { isSubscribed } from '../session/session.ts';
import { runOnAllMembers, sumIntegerReplies } from './ring-clients.ts';

/** All Redis client types are accepted, but only `normal` and `pubsub` ever match a connection. */
const clientTypes: readonly string[] = ['normal', 'slave', 'replica', 'pubsub', 'master'];

function typeFilter(argument: Buffer): Filter {
  const type = clientTypes.find((name) => isKeyword(argument, name));
  if (type === undefined) throw new RedisError(`ERR Unknown client type '${argument}'`);
  return ({ session }) => type === (isSubscribed(session) ? 'pubsub' : 'normal');
}

export const clientList = runOnAllMembers(listLocal, (replies) => {
  return new Verbatim(
    replies.map((reply) => (reply instanceof Verbatim ? reply.text : '')).join(''),
  );
});

function listLocal(call: CommandContext, args: readonly Buffer[]): Reply {
  const { clients } = call.deps.connections;
  const [, , option, ...values] = args;
  const [type] = values;
  let selected: readonly Client[];
  if (option === undefined) selected = clients.all();
  else if (isKeyword(option, 'type') && type !== undefined && values.length === 1) {
    selected = clients.all().filter(typeFilter(type));
  } else if (isKeyword(option, 'id') && values.length > 0) {
    selected = values
      .map((value) => clients.byId(parseClampedInteger(value, 'ERR Invalid client ID')))
      .filter((client) => client !== undefined);
  } else throw new RedisError(syntaxError);
  return new Verbatim(
    selected.map((client) => `${formatClientInfo(call.deps, client)}\n`).join(''),
  );
}

export function clientInfo(call: CommandContext): Reply {
  const client = call.deps.connections.clients.byId(call.session.id);
  return new Verbatim(client === undefined ? '' : `${formatClientInfo(call.deps, client)}\n`);
}

type Filter = (client: Client) => boolean;

const killFilters: { readonly [option: string]: (value: Buffer, ports: CommandDeps) => Filter } = {
  id: (value) => {
    const text = 'ERR client-id should be greater than 0';
    const id = parseIntegerInRange(value, 1, Number.MAX_SAFE_INTEGER, text);
    return ({ session }) => session.id === id;
  },
  type: (value) => {
    return typeFilter(value);
  },
  addr: (value) => {
    const address = value.toString();
    return ({ session }) => session.address === address;
  },
  laddr: (value) => {
    const address = value.toString();
    return ({ session }) => session.localAddress === address;
  },
  maxage: (value, { system: { clock } }) => {
    const seconds = parseClampedInteger(value, 'ERR maxage is not an integer or out of range');
    if (seconds <= 0) throw new RedisError('ERR maxage should be greater than 0');
    return ({ session }) => clock.monotonicMs() - session.createdAtMs >= seconds * 1000;
  },
  user: (value, { connections: { users } }) => {
    const user = users.find(value.toString('latin1'));
    if (user === undefined) throw new RedisError(`ERR No such user '${value}'`);
    return ({ session }) => session.user === user;
  },
};

/**
 * `CLIENT KILL ip:port` can close the caller's own connection. The filter form skips the caller
 * unless `SKIPME no` is given.
 */
export const clientKill: Handler = (call, args) => {
  if (args.length > 3) return killFiltered(call, args);
  const filtered = [...args.slice(0, 2), addr, ...args.slice(2), ...skipNone];
  return andThen(killFiltered(call, filtered), (killed) => {
    if (killed === 0) throw new RedisError('ERR No such client');
    return ok;
  });
};

const addr = Buffer.from('addr');
const skipNone = [Buffer.from('skipme'), Buffer.from('no')];

const killFiltered = runOnAllMembers(killLocal, sumIntegerReplies);

function killLocal(call: CommandContext, args: readonly Buffer[]): number {
  const filters: Filter[] = [];
  let skipsSelf = true;
  const options = new OptionReader(args, 2);
  while (!options.done) {
    if (options.take('skipme')) skipsSelf = parseYesNo(options.value());
    else {
      const word = options.value().toString().toLowerCase();
      const filter = Object.hasOwn(killFilters, word) ? killFilters[word] : undefined;
      filters.push(filter?.(options.value(), call.deps) ?? options.reject());
    }
  }
  return killMatching(
    call,
    (client) =>
      !(skipsSelf && client.session === call.session) && filters.every((filter) => filter(client)),
  );
}

function killMatching({ session, deps }: CommandContext, matches: Filter): number {
  const targets = deps.connections.clients.all().filter(matches);
  for (const client of targets) {
    if (client.session === session) session.closing = true;
    else client.kill('now');
  }
  return targets.length;
}

function parseYesNo(argument: Buffer): boolean {
  if (isKeyword(argument, 'yes')) return true;
  if (isKeyword(argument, 'no')) return false;
  throw new RedisError(syntaxError);
}
