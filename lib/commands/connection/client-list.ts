/** CLIENT LIST, CLIENT INFO and CLIENT KILL. */
import { RedisError, syntaxError } from '../../base/errors.ts';
import { andThen } from '../../base/later.ts';
import { ok, type Reply, Verbatim } from '../../redis/resp/reply.ts';
import { clientLine } from '../core/client-line.ts';
import type { Call, Handler } from '../core/command.ts';
import type { Ports } from '../core/ports.ts';
import { clampedInteger, integerWithin, isWord, Options } from '../protocol/arguments.ts';
import type { Client } from '../session/clients.ts';
import { isSubscribed } from '../session/session.ts';
import { atAllMembers, sum } from './clients-of-ring.ts';

/** All Redis client types are accepted, but only `normal` and `pubsub` ever match a connection. */
const clientTypes: readonly string[] = ['normal', 'slave', 'replica', 'pubsub', 'master'];

function ofType(argument: Buffer): Filter {
  const type = clientTypes.find((name) => isWord(argument, name));
  if (type === undefined) throw new RedisError(`ERR Unknown client type '${argument}'`);
  return ({ session }) => type === (isSubscribed(session) ? 'pubsub' : 'normal');
}

export const list = atAllMembers(listHere, (replies) => {
  return new Verbatim(replies.map((one) => (one instanceof Verbatim ? one.text : '')).join(''));
});

function listHere(call: Call, args: readonly Buffer[]): Reply {
  const { clients } = call.ports.connections;
  const [, , option, ...values] = args;
  const [type] = values;
  let shown: readonly Client[];
  if (option === undefined) shown = clients.all();
  else if (isWord(option, 'type') && type !== undefined && values.length === 1) {
    shown = clients.all().filter(ofType(type));
  } else if (isWord(option, 'id') && values.length > 0) {
    shown = values
      .map((value) => clients.byId(clampedInteger(value, 'ERR Invalid client ID')))
      .filter((client) => client !== undefined);
  } else throw new RedisError(syntaxError);
  return new Verbatim(shown.map((client) => `${clientLine(call.ports, client)}\n`).join(''));
}

export function info(call: Call): Reply {
  const client = call.ports.connections.clients.byId(call.session.id);
  return new Verbatim(client === undefined ? '' : `${clientLine(call.ports, client)}\n`);
}

type Filter = (client: Client) => boolean;

const killFilters: { readonly [option: string]: (value: Buffer, ports: Ports) => Filter } = {
  id: (value) => {
    const text = 'ERR client-id should be greater than 0';
    const id = integerWithin(value, 1, Number.MAX_SAFE_INTEGER, text);
    return ({ session }) => session.id === id;
  },
  type: (value) => {
    return ofType(value);
  },
  addr: (value) => {
    const address = value.toString();
    return ({ session }) => session.address === address;
  },
  laddr: (value) => {
    const address = value.toString();
    return ({ session }) => session.localAddress === address;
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
export const kill: Handler = (call, args) => {
  if (args.length > 3) return killFiltered(call, args);
  const filtered = [...args.slice(0, 2), addr, ...args.slice(2), ...skipNone];
  return andThen(killFiltered(call, filtered), (killed) => {
    if (killed === 0) throw new RedisError('ERR No such client');
    return ok;
  });
};

const addr = Buffer.from('addr');
const skipNone = [Buffer.from('skipme'), Buffer.from('no')];

const killFiltered = atAllMembers(killHere, sum);

function killHere(call: Call, args: readonly Buffer[]): number {
  const filters: Filter[] = [];
  let skipsSelf = true;
  const options = new Options(args, 2);
  while (!options.done) {
    if (options.take('skipme')) skipsSelf = yesOrNo(options.value());
    else {
      const word = options.value().toString().toLowerCase();
      const filter = Object.hasOwn(killFilters, word) ? killFilters[word] : undefined;
      filters.push(filter?.(options.value(), call.ports) ?? options.refuse());
    }
  }
  return killMatching(
    call,
    (client) =>
      !(skipsSelf && client.session === call.session) && filters.every((filter) => filter(client)),
  );
}

function killMatching({ session, ports }: Call, matches: Filter): number {
  const doomed = ports.connections.clients.all().filter(matches);
  for (const client of doomed) {
    if (client.session === session) session.closing = true;
    else client.kill('now');
  }
  return doomed.length;
}

function yesOrNo(argument: Buffer): boolean {
  if (isWord(argument, 'yes')) return true;
  if (isWord(argument, 'no')) return false;
  throw new RedisError(syntaxError);
}
