/**
 * Client workloads for the fault suite. Each uses few keys, so that its clients contend. A client
 * connects to one node and runs one operation at a time.
 */

import type { WorkloadClient } from '../../support/steady-load.ts';
import { pickRandom } from '../trial.ts';
import { encodeCart, mergeCartItems } from './cart.ts';
import { sessionMs } from './collections.ts';
import type { Operation } from './history.ts';
import type { OperationJournal } from './journal.ts';

export interface WorkloadStep {
  readonly journal: OperationJournal;
  readonly node: number;
  readonly connection: WorkloadClient;
  readonly key: string;
  /** A string unique to this step, used as the value to write. */
  readonly name: string;
}

export interface Workload {
  readonly name: string;
  readonly keysCount: number;
  /** Reads the key's entire contents and records the read in the history. */
  read(step: WorkloadStep): Promise<Operation>;
  run(step: WorkloadStep): Promise<unknown>;
}

const maxItems = 20;
const blindShare = 0.1;

export const workloads: readonly Workload[] = [
  {
    name: 'register',
    keysCount: 20,
    read: get,
    run: (step) => (Math.random() < 0.5 ? get(step) : set(step)),
  },
  {
    name: 'siblings',
    keysCount: 20,
    read: getSiblings,
    run: async (step) => {
      if (Math.random() < blindShare) return put(step, '', [], step.name);
      const { context, outcome, found = [] } = await getSiblings(step);
      return outcome === 'ok' && put(step, context, found, step.name);
    },
  },
  {
    name: 'cart',
    keysCount: 20,
    read: getSiblings,
    run: async (step) => {
      const { context, outcome, found = [] } = await getSiblings(step);
      const items = mergeCartItems(found);
      if (items.size < maxItems) items.add(step.name);
      else items.delete(pickRandom([...items]));
      return outcome === 'ok' && put(step, context, found, encodeCart(items));
    },
  },
  {
    name: 'counter',
    keysCount: 5,
    read: get,
    run: ({ journal, node, connection, key }) =>
      journal.record({ node, action: 'increment', key }, () => connection.incr(key)),
  },
  elementCounter('field-counter', 'HGET', ['HINCRBY', 'count', '1']),
  elementCounter('score-counter', 'ZSCORE', ['ZINCRBY', '1', 'count']),
  {
    name: 'basket',
    keysCount: 20,
    read: members,
    run: async (step) => {
      const { outcome, found = [] } = await members(step);
      if (outcome !== 'ok') return false;
      return found.length < maxItems ? add(step) : remove(step, pickRandom(found));
    },
  },
  {
    name: 'session',
    keysCount: 200,
    read: fields,
    run: (step) => (Math.random() < 0.5 ? fields(step) : refresh(step)),
  },
  {
    name: 'queue',
    keysCount: 20,
    read: (step) => readRange(step, ['LRANGE', '0', '-1']),
    run: (step) => pushOrPop(step, ['RPUSH'], popBy('LPOP')),
  },
  {
    name: 'board',
    keysCount: 20,
    read: (step) => readRange(step, ['ZRANGE', '0', '-1']),
    run: (step) => pushOrPop(step, ['ZADD', `${Math.random()}`], popBy('ZPOPMIN')),
  },
  {
    name: 'feed',
    keysCount: 20,
    read: entries,
    run: (step) => pushOrPop(step, ['XADD', '*', 'item'], popOldestEntry),
  },
  {
    name: 'bank',
    keysCount: 5,
    read: balances,
    run: (step) => (Math.random() < 0.3 ? balances(step) : transfer(step)),
  },
];

/** Creates a workload that increments the element `count` of a collection. */
function elementCounter(
  name: string,
  read: string,
  [increment = '', ...args]: readonly string[],
): Workload {
  return {
    name,
    keysCount: 5,
    read: ({ journal, node, connection, key }) =>
      journal.record({ node, action: 'read', key }, async () => [
        `${(await connection.call(read, key, 'count')) ?? 0}`,
      ]),
    run: ({ journal, node, connection, key }) =>
      journal.record({ node, action: 'increment', key }, () =>
        connection.call(increment, key, ...args),
      ),
  };
}

/** Reads a key using the workload named by its prefix. Keys with any other prefix are strings. */
export function readEntireKey(step: WorkloadStep): Promise<Operation> {
  const name = step.key.slice(0, step.key.indexOf(':'));
  const read = workloads.find((workload) => workload.name === name)?.read ?? get;
  return read(step);
}

export function get(
  { journal, node, connection, key }: WorkloadStep,
  atMs?: number,
): Promise<Operation> {
  const send = async (): Promise<string[]> => {
    const found = await connection.get(key);
    return found === null ? [] : [found];
  };
  return journal.record({ node, action: 'read', key }, send, atMs);
}

export function set(
  { journal, node, connection, key, name }: WorkloadStep,
  atMs?: number,
): Promise<Operation> {
  const send = () => connection.set(key, name);
  return journal.record({ node, action: 'write', key, value: name }, send, atMs);
}

export function del(
  { journal, node, connection, key }: WorkloadStep,
  atMs?: number,
): Promise<Operation> {
  const send = async (): Promise<string[]> => ((await connection.del(key)) > 0 ? ['a value'] : []);
  return journal.record({ node, action: 'delete', key }, send, atMs);
}

function members({ journal, node, connection, key }: WorkloadStep): Promise<Operation> {
  return journal.record({ node, action: 'read', key }, () => connection.call('SMEMBERS', key));
}

function add({ journal, node, connection, key, name }: WorkloadStep): Promise<Operation> {
  const send = () => connection.call('SADD', key, name);
  return journal.record({ node, action: 'write', key, value: name }, send);
}

function remove(step: WorkloadStep, item: string): Promise<Operation> {
  const { journal, node, connection, key } = step;
  // An SREM that finds no member is recorded as a no-op.
  const send = async (): Promise<string[]> =>
    (await connection.call('SREM', key, item)) === 1 ? [item] : [];
  return journal.record({ node, action: 'write', key, value: '', seen: [item] }, send);
}

/** Pops one item. Returns an empty array if the queue is empty. */
type Pop = (step: WorkloadStep) => Promise<readonly string[]>;

/**
 * Pushes or pops at random. The second parameter is the push command, followed by any arguments
 * that go between the key and the item.
 */
function pushOrPop(
  step: WorkloadStep,
  [push = '', ...between]: readonly string[],
  pop: Pop,
): Promise<Operation> {
  const { journal, node, connection, key, name } = step;
  if (Math.random() < 0.5) return journal.record({ node, action: 'delete', key }, () => pop(step));
  const send = async () => void (await connection.call(push, key, ...between, name));
  return journal.record({ node, action: 'write', key, value: name }, send);
}

function popBy(pop: string): Pop {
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
async function popOldestEntry({ connection, key }: WorkloadStep): Promise<readonly string[]> {
  const found = (await connection.call('XRANGE', key, '-', '+', 'COUNT', '1')) as readonly Entry[];
  const [entry] = found;
  if (entry === undefined) return [];
  const [id, [, item]] = entry;
  return (await connection.call('XDEL', key, id)) === 1 ? [item] : [];
}

function entries({ journal, node, connection, key }: WorkloadStep): Promise<Operation> {
  return journal.record({ node, action: 'read', key }, async () => {
    const found = (await connection.call('XRANGE', key, '-', '+')) as readonly Entry[];
    return found.map(([, [, item]]) => item);
  });
}

function readRange(
  { journal, node, connection, key }: WorkloadStep,
  [name = '', ...range]: readonly string[],
): Promise<Operation> {
  return journal.record({ node, action: 'read', key }, () => connection.call(name, key, ...range));
}

function fields({ journal, node, connection, key }: WorkloadStep): Promise<Operation> {
  return journal.record({ node, action: 'read', key }, () => connection.call('HKEYS', key));
}

const refreshScript = `redis.call('HSET', KEYS[1], ARGV[1], '')
redis.call('PEXPIRE', KEYS[1], ARGV[2])`;

function refresh({ journal, node, connection, key, name }: WorkloadStep): Promise<Operation> {
  const send = () => connection.call('EVAL', refreshScript, '1', key, name, String(sessionMs));
  return journal.record({ node, action: 'write', key, value: name }, send);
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

function balances({ journal, node, connection, key }: WorkloadStep): Promise<Operation> {
  const accounts = accountsOf(key);
  const send = () => connection.call('EVAL', balancesScript, `${accounts.length}`, ...accounts);
  return journal.record({ node, action: 'read', key }, send);
}

const transferScript = `redis.call('DECRBY', KEYS[1], ARGV[1])
redis.call('INCRBY', KEYS[2], ARGV[1])`;

/** Moves a random amount between two accounts, using either MULTI/EXEC or a script. */
function transfer({ journal, node, connection, key, name }: WorkloadStep): Promise<Operation> {
  const from = pickRandom(accountsOf(key));
  const to = pickRandom(accountsOf(key).filter((other) => other !== from));
  const amount = `${1 + Math.floor(Math.random() * 100)}`;
  const commands = [['MULTI'], ['DECRBY', from, amount], ['INCRBY', to, amount], ['EXEC']] as const;
  // Pipeline the transaction, so that a dropped connection fails all of its commands.
  const send = (): Promise<unknown> =>
    Math.random() < 0.5
      ? Promise.all(commands.map(([command, ...args]) => connection.call(command, ...args)))
      : connection.call('EVAL', transferScript, '2', from, to, amount);
  return journal.record(
    { node, action: 'write', key, value: name },
    async () => void (await send()),
  );
}

async function getSiblings({
  journal,
  node,
  connection,
  key,
}: WorkloadStep): Promise<Operation & { readonly context: string }> {
  let context = '';
  const operation = await journal.record({ node, action: 'read', key }, async () => {
    const reply = await connection.call('DYN.GET', key);
    const [mergedContext, values] = reply as [string, string[]];
    context = mergedContext;
    return values;
  });
  return { ...operation, context };
}

function put(
  { journal, node, connection, key }: WorkloadStep,
  context: string,
  seen: readonly string[],
  value: string,
): Promise<Operation> {
  const send = () => connection.call('DYN.PUT', key, context, value);
  return journal.record({ node, action: 'write', key, value, seen }, send);
}
