/**
 * Client workloads for the fault suite. Each uses few keys, so that its clients contend. A client
 * connects to one node and runs one operation at a time.
 */
import type { Connection } from '../../support/steady-load.ts';
import { pick } from '../trial.ts';
import { cartOf, itemsOf } from './cart.ts';
import { sessionMs } from './collections.ts';
import type { Operation } from './history.ts';
import type { Journal } from './journal.ts';

export interface Turn {
  readonly journal: Journal;
  readonly node: number;
  readonly connection: Connection;
  readonly key: string;
  /** A string unique to this step, used as the value to write. */
  readonly name: string;
}

export interface Workload {
  readonly name: string;
  readonly keysCount: number;
  /** Reads the key's entire contents and records the read in the history. */
  read(turn: Turn): Promise<Operation>;
  run(turn: Turn): Promise<unknown>;
}

const itemsMax = 20;
const blindShare = 0.1;

export const workloads: readonly Workload[] = [
  {
    name: 'register',
    keysCount: 20,
    read: get,
    run: (turn) => (Math.random() < 0.5 ? get(turn) : set(turn)),
  },
  {
    name: 'siblings',
    keysCount: 20,
    read: getSiblings,
    run: async (turn) => {
      if (Math.random() < blindShare) return put(turn, '', [], turn.name);
      const { context, outcome, found = [] } = await getSiblings(turn);
      return outcome === 'ok' && put(turn, context, found, turn.name);
    },
  },
  {
    name: 'cart',
    keysCount: 20,
    read: getSiblings,
    run: async (turn) => {
      const { context, outcome, found = [] } = await getSiblings(turn);
      const items = itemsOf(found);
      if (items.size < itemsMax) items.add(turn.name);
      else items.delete(pick([...items]));
      return outcome === 'ok' && put(turn, context, found, cartOf(items));
    },
  },
  {
    name: 'counter',
    keysCount: 5,
    read: get,
    run: ({ journal, node, connection, key }) =>
      journal.note({ node, action: 'increment', key }, () => connection.incr(key)),
  },
  {
    name: 'basket',
    keysCount: 20,
    read: members,
    run: async (turn) => {
      const { outcome, found = [] } = await members(turn);
      if (outcome !== 'ok') return false;
      return found.length < itemsMax ? add(turn) : remove(turn, pick(found));
    },
  },
  {
    name: 'session',
    keysCount: 200,
    read: fields,
    run: (turn) => (Math.random() < 0.5 ? fields(turn) : refresh(turn)),
  },
  {
    name: 'queue',
    keysCount: 20,
    read: (turn) => all(turn, ['LRANGE', '0', '-1']),
    run: (turn) => fillOrEmpty(turn, ['RPUSH'], popBy('LPOP')),
  },
  {
    name: 'board',
    keysCount: 20,
    read: (turn) => all(turn, ['ZRANGE', '0', '-1']),
    run: (turn) => fillOrEmpty(turn, ['ZADD', `${Math.random()}`], popBy('ZPOPMIN')),
  },
  {
    name: 'feed',
    keysCount: 20,
    read: entries,
    run: (turn) => fillOrEmpty(turn, ['XADD', '*', 'item'], oldestEntry),
  },
  {
    name: 'bank',
    keysCount: 5,
    read: balances,
    run: (turn) => (Math.random() < 0.3 ? balances(turn) : transfer(turn)),
  },
];

/** Reads a key using the workload named by its prefix. Keys with any other prefix are strings. */
export function readWhole(turn: Turn): Promise<Operation> {
  const name = turn.key.slice(0, turn.key.indexOf(':'));
  const read = workloads.find((workload) => workload.name === name)?.read ?? get;
  return read(turn);
}

export function get({ journal, node, connection, key }: Turn, atMs?: number): Promise<Operation> {
  const ask = async (): Promise<string[]> => {
    const found = await connection.get(key);
    return found === null ? [] : [found];
  };
  return journal.note({ node, action: 'read', key }, ask, atMs);
}

export function set(
  { journal, node, connection, key, name }: Turn,
  atMs?: number,
): Promise<Operation> {
  const ask = () => connection.set(key, name);
  return journal.note({ node, action: 'write', key, value: name }, ask, atMs);
}

export function del({ journal, node, connection, key }: Turn, atMs?: number): Promise<Operation> {
  const ask = async (): Promise<string[]> => ((await connection.del(key)) > 0 ? ['a value'] : []);
  return journal.note({ node, action: 'delete', key }, ask, atMs);
}

function members({ journal, node, connection, key }: Turn): Promise<Operation> {
  return journal.note({ node, action: 'read', key }, () => connection.call('SMEMBERS', key));
}

function add({ journal, node, connection, key, name }: Turn): Promise<Operation> {
  const ask = () => connection.call('SADD', key, name);
  return journal.note({ node, action: 'write', key, value: name }, ask);
}

function remove(turn: Turn, item: string): Promise<Operation> {
  const { journal, node, connection, key } = turn;
  // An SREM that finds no member is recorded as a no-op.
  const ask = async (): Promise<string[]> =>
    (await connection.call('SREM', key, item)) === 1 ? [item] : [];
  return journal.note({ node, action: 'write', key, value: '', seen: [item] }, ask);
}

/** Pops one item. Returns an empty array if the queue is empty. */
type Take = (turn: Turn) => Promise<readonly string[]>;

/**
 * Pushes or pops at random. The second parameter is the push command, followed by any arguments
 * that go between the key and the item.
 */
function fillOrEmpty(
  turn: Turn,
  [push = '', ...between]: readonly string[],
  take: Take,
): Promise<Operation> {
  const { journal, node, connection, key, name } = turn;
  if (Math.random() < 0.5) return journal.note({ node, action: 'delete', key }, () => take(turn));
  const ask = async () => void (await connection.call(push, key, ...between, name));
  return journal.note({ node, action: 'write', key, value: name }, ask);
}

function popBy(pop: string): Take {
  return async ({ connection, key }) => {
    const [item] = [await connection.call(pop, key)].flat() as (string | null)[];
    return item == null ? [] : [item];
  };
}

type Entry = readonly [id: string, fields: readonly [name: string, item: string]];

/**
 * Pops the oldest stream entry. If several clients read the same entry, only the client whose XDEL
 * succeeds gets it.
 */
async function oldestEntry({ connection, key }: Turn): Promise<readonly string[]> {
  const found = (await connection.call('XRANGE', key, '-', '+', 'COUNT', '1')) as readonly Entry[];
  const [entry] = found;
  if (entry === undefined) return [];
  const [id, [, item]] = entry;
  return (await connection.call('XDEL', key, id)) === 1 ? [item] : [];
}

function entries({ journal, node, connection, key }: Turn): Promise<Operation> {
  return journal.note({ node, action: 'read', key }, async () => {
    const found = (await connection.call('XRANGE', key, '-', '+')) as readonly Entry[];
    return found.map(([, [, item]]) => item);
  });
}

function all(
  { journal, node, connection, key }: Turn,
  [name = '', ...range]: readonly string[],
): Promise<Operation> {
  return journal.note({ node, action: 'read', key }, () => connection.call(name, key, ...range));
}

function fields({ journal, node, connection, key }: Turn): Promise<Operation> {
  return journal.note({ node, action: 'read', key }, () => connection.call('HKEYS', key));
}

const refreshScript = `redis.call('HSET', KEYS[1], ARGV[1], '')
redis.call('PEXPIRE', KEYS[1], ARGV[2])`;

function refresh({ journal, node, connection, key, name }: Turn): Promise<Operation> {
  const ask = () => connection.call('EVAL', refreshScript, '1', key, name, String(sessionMs));
  return journal.note({ node, action: 'write', key, value: name }, ask);
}

/**
 * Returns the account keys of a bank. They share a hash tag, so transfers between them are atomic.
 */
function accountsOf(key: string): string[] {
  return ['a', 'b', 'c'].map((name) => `{${key}}${name}`);
}

const balancesScript = `local found = {}
for at, key in ipairs(KEYS) do found[at] = redis.call('GET', key) or '0' end
return found`;

function balances({ journal, node, connection, key }: Turn): Promise<Operation> {
  const accounts = accountsOf(key);
  const ask = () => connection.call('EVAL', balancesScript, `${accounts.length}`, ...accounts);
  return journal.note({ node, action: 'read', key }, ask);
}

const transferScript = `redis.call('DECRBY', KEYS[1], ARGV[1])
redis.call('INCRBY', KEYS[2], ARGV[1])`;

/** Moves a random amount between two accounts, using either MULTI/EXEC or a script. */
function transfer({ journal, node, connection, key, name }: Turn): Promise<Operation> {
  const from = pick(accountsOf(key));
  const to = pick(accountsOf(key).filter((other) => other !== from));
  const amount = `${1 + Math.floor(Math.random() * 100)}`;
  const commands = [['MULTI'], ['DECRBY', from, amount], ['INCRBY', to, amount], ['EXEC']] as const;
  // Pipeline the transaction, so that a dropped connection fails all of its commands.
  const ask = (): Promise<unknown> =>
    Math.random() < 0.5
      ? Promise.all(commands.map(([command, ...args]) => connection.call(command, ...args)))
      : connection.call('EVAL', transferScript, '2', from, to, amount);
  return journal.note({ node, action: 'write', key, value: name }, async () => void (await ask()));
}

async function getSiblings({
  journal,
  node,
  connection,
  key,
}: Turn): Promise<Operation & { readonly context: string }> {
  let context = '';
  const operation = await journal.note({ node, action: 'read', key }, async () => {
    const reply = await connection.call('DYN.GET', key);
    const [ofAll, values] = reply as [string, string[]];
    context = ofAll;
    return values;
  });
  return { ...operation, context };
}

function put(
  { journal, node, connection, key }: Turn,
  context: string,
  seen: readonly string[],
  value: string,
): Promise<Operation> {
  const ask = () => connection.call('DYN.PUT', key, context, value);
  return journal.note({ node, action: 'write', key, value, seen }, ask);
}
