/**
 * Sequential models of the hash, set, list and sorted set commands whose replies have a
 * deterministic order.
 */
import {
  type CommandModel,
  type CommandTable,
  type ExpectedReply,
  errors,
  firstTwoKeys,
  singleKeyCommand,
} from './command-model.ts';
import type { Elements, Entry, Item, KeyspaceView } from './keyspace.ts';

type Type = Elements['type'];

const byName = ([a = '']: Item, [b = '']: Item): number => (a < b ? -1 : Number(a > b));
const byScore = (a: Item, b: Item): number => Number(a[1]) - Number(b[1]) || byName(a, b);
/**
 * The canonical element order of each type, so that equal contents compare equal. Lists are not
 * sorted.
 */
const orders: Readonly<Record<Type, ((a: Item, b: Item) => number) | undefined>> = {
  hash: byName,
  set: byName,
  list: undefined,
  zset: byScore,
};

/** Returns a mutable copy of the key's elements, or undefined if the key has another type. */
function itemsOf(entry: Entry | undefined, type: Type): Item[] | undefined {
  if (entry === undefined) return [];
  const { value } = entry;
  return typeof value !== 'string' && value.type === type ? [...value.items] : undefined;
}

/**
 * Stores the elements, deleting the key if there are none. An unchanged value is not written, so
 * that it does not trigger WATCH.
 */
function storeItems(turn: KeyspaceView, key: string, type: Type, items: readonly Item[]): void {
  const entry = turn.find(key);
  const order = orders[type];
  const value = { type, items: order === undefined ? items : items.toSorted(order) };
  if (JSON.stringify(value) === JSON.stringify(entry?.value)) return;
  if (items.length === 0) turn.remove(key);
  else turn.put(key, value, entry?.deadline);
}

/** Models a command that reads or modifies the elements of one key. */
function onCollection(
  type: Type,
  run: (items: Item[], args: readonly string[]) => ExpectedReply,
): CommandModel {
  return singleKeyCommand((turn, key, entry, args) => {
    const items = itemsOf(entry, type);
    if (items === undefined) return errors.wrongType;
    const reply = run(items, args);
    storeItems(turn, key, type, items);
    return reply;
  });
}

/** Models a command that moves an element from one key to another. */
function moveCommand(
  type: Type,
  take: (items: Item[], args: readonly string[]) => Item | undefined,
  add: (items: Item[], item: Item, args: readonly string[]) => void,
  toReply: (item: Item | undefined) => ExpectedReply,
): CommandModel {
  return {
    keys: firstTwoKeys,
    run: (turn, [source = '', target = '', ...args]) => {
      const from = itemsOf(turn.find(source), type);
      if (from === undefined) return errors.wrongType;
      if (turn.find(source) === undefined) return toReply(undefined);
      if (itemsOf(turn.find(target), type) === undefined) return errors.wrongType;
      const item = take(from, args);
      if (item === undefined) return toReply(undefined);
      storeItems(turn, source, type, from);
      const to = itemsOf(turn.find(target), type) ?? [];
      add(to, item, args);
      storeItems(turn, target, type, to);
      return toReply(item);
    },
  };
}

const indexOfItem = (items: readonly Item[], name: string | undefined): number =>
  items.findIndex(([own]) => own === name);

function getValue(items: readonly Item[], name: string | undefined): string | null {
  return items[indexOfItem(items, name)]?.[1] ?? null;
}

/** Inserts or updates an element. Returns true if it is new. */
function put(items: Item[], name: string, value: string): boolean {
  const at = indexOfItem(items, name);
  if (at < 0) items.push([name, value]);
  else items[at] = [name, value];
  return at < 0;
}

function removeItem(items: Item[], name: string | undefined): Item | undefined {
  const at = indexOfItem(items, name);
  return at < 0 ? undefined : items.splice(at, 1)[0];
}

const remove = (items: Item[], names: readonly string[]): ExpectedReply =>
  names.filter((name) => removeItem(items, name) !== undefined).length;
const count = (items: readonly Item[]): ExpectedReply => items.length;
const has = (items: readonly Item[], [name]: readonly string[]): ExpectedReply =>
  indexOfItem(items, name) < 0 ? 0 : 1;

function increment(items: Item[], by: string | undefined, name = ''): number {
  const sum = Number(getValue(items, name) ?? 0) + Number(by);
  put(items, name, String(sum));
  return sum;
}

const hashes: CommandTable = {
  hset: onCollection('hash', (items, [field = '', value = '']) => Number(put(items, field, value))),
  hsetnx: onCollection('hash', (items, [field = '', value = '']) =>
    indexOfItem(items, field) < 0 ? Number(put(items, field, value)) : 0,
  ),
  hget: onCollection('hash', (items, [field]) => getValue(items, field)),
  hmget: onCollection('hash', (items, fields) => fields.map((field) => getValue(items, field))),
  hdel: onCollection('hash', remove),
  hlen: onCollection('hash', count),
  hexists: onCollection('hash', has),
  hincrby: onCollection('hash', (items, [field, by]) => increment(items, by, field)),
};

const sets: CommandTable = {
  sadd: onCollection('set', (items, names) => names.filter((name) => put(items, name, '')).length),
  srem: onCollection('set', remove),
  scard: onCollection('set', count),
  sismember: onCollection('set', has),
  smove: moveCommand(
    'set',
    (items, [name]) => removeItem(items, name),
    (items, [name = '']) => put(items, name, ''),
    (item) => (item === undefined ? 0 : 1),
  ),
};

type End = 'left' | 'right';

const endOf = (word: string | undefined): End => (word === 'left' ? 'left' : 'right');
const popFrom = { left: (items: Item[]) => items.shift(), right: (items: Item[]) => items.pop() };

function push(items: Item[], end: End, values: readonly string[]): number {
  for (const value of values) items[end === 'left' ? 'unshift' : 'push']([value]);
  return items.length;
}

const lists: CommandTable = {
  lpush: onCollection('list', (items, values) => push(items, 'left', values)),
  rpush: onCollection('list', (items, values) => push(items, 'right', values)),
  lpop: onCollection('list', (items) => popFrom.left(items)?.[0] ?? null),
  rpop: onCollection('list', (items) => popFrom.right(items)?.[0] ?? null),
  llen: onCollection('list', count),
  lindex: onCollection('list', (items, [at]) => items.at(Number(at))?.[0] ?? null),
  lrange: onCollection('list', (items) => items.map(([value = '']) => value)),
  lmove: moveCommand(
    'list',
    (items, [from]) => popFrom[endOf(from)](items),
    (items, [value = ''], [, to]) => push(items, endOf(to), [value]),
    (item) => item?.[0] ?? null,
  ),
};

const zsets: CommandTable = {
  zadd: onCollection('zset', (items, [score = '', name = '']) => Number(put(items, name, score))),
  zincrby: onCollection('zset', (items, [by, name]) => String(increment(items, by, name))),
  zrem: onCollection('zset', remove),
  zcard: onCollection('zset', count),
  zscore: onCollection('zset', (items, [name]) => getValue(items, name)),
  zrank: onCollection('zset', (items, [name]) => {
    const at = indexOfItem(items, name);
    return at < 0 ? null : at;
  }),
  zrange: onCollection('zset', (items) => items.map(([name = '']) => name)),
  zpopmin: onCollection('zset', (items) => items.shift()?.slice() ?? []),
};

export const collectionCommands: CommandTable = { ...hashes, ...sets, ...lists, ...zsets };
