/**
 * Sequential models of the hash, set, list and sorted set commands whose replies have a
 * deterministic order.
 */
import {
  type CommandModel,
  type CommandTable,
  type Expected,
  errors,
  firstTwoKeys,
  onKey,
} from './command-model.ts';
import type { Elements, Entry, Item, Turn } from './keyspace.ts';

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
function keep(turn: Turn, key: string, type: Type, items: readonly Item[]): void {
  const entry = turn.find(key);
  const order = orders[type];
  const value = { type, items: order === undefined ? items : items.toSorted(order) };
  if (JSON.stringify(value) === JSON.stringify(entry?.value)) return;
  if (items.length === 0) turn.remove(key);
  else turn.put(key, value, entry?.deadline);
}

/** Models a command that reads or modifies the elements of one key. */
function on(type: Type, run: (items: Item[], args: readonly string[]) => Expected): CommandModel {
  return onKey((turn, key, entry, args) => {
    const items = itemsOf(entry, type);
    if (items === undefined) return errors.wrongType;
    const reply = run(items, args);
    keep(turn, key, type, items);
    return reply;
  });
}

/** Models a command that moves an element from one key to another. */
function between(
  type: Type,
  take: (items: Item[], args: readonly string[]) => Item | undefined,
  add: (items: Item[], item: Item, args: readonly string[]) => void,
  tell: (item: Item | undefined) => Expected,
): CommandModel {
  return {
    keys: firstTwoKeys,
    run: (turn, [source = '', target = '', ...args]) => {
      const from = itemsOf(turn.find(source), type);
      if (from === undefined) return errors.wrongType;
      if (turn.find(source) === undefined) return tell(undefined);
      if (itemsOf(turn.find(target), type) === undefined) return errors.wrongType;
      const item = take(from, args);
      if (item === undefined) return tell(undefined);
      keep(turn, source, type, from);
      const to = itemsOf(turn.find(target), type) ?? [];
      add(to, item, args);
      keep(turn, target, type, to);
      return tell(item);
    },
  };
}

const placeOf = (items: readonly Item[], name: string | undefined): number =>
  items.findIndex(([own]) => own === name);

function heldBy(items: readonly Item[], name: string | undefined): string | null {
  return items[placeOf(items, name)]?.[1] ?? null;
}

/** Inserts or updates an element. Returns true if it is new. */
function put(items: Item[], name: string, value: string): boolean {
  const at = placeOf(items, name);
  if (at < 0) items.push([name, value]);
  else items[at] = [name, value];
  return at < 0;
}

function takeOut(items: Item[], name: string | undefined): Item | undefined {
  const at = placeOf(items, name);
  return at < 0 ? undefined : items.splice(at, 1)[0];
}

const remove = (items: Item[], names: readonly string[]): Expected =>
  names.filter((name) => takeOut(items, name) !== undefined).length;
const count = (items: readonly Item[]): Expected => items.length;
const has = (items: readonly Item[], [name]: readonly string[]): Expected =>
  placeOf(items, name) < 0 ? 0 : 1;

function increment(items: Item[], by: string | undefined, name = ''): number {
  const sum = Number(heldBy(items, name) ?? 0) + Number(by);
  put(items, name, String(sum));
  return sum;
}

const hashes: CommandTable = {
  hset: on('hash', (items, [field = '', value = '']) => Number(put(items, field, value))),
  hsetnx: on('hash', (items, [field = '', value = '']) =>
    placeOf(items, field) < 0 ? Number(put(items, field, value)) : 0,
  ),
  hget: on('hash', (items, [field]) => heldBy(items, field)),
  hmget: on('hash', (items, fields) => fields.map((field) => heldBy(items, field))),
  hdel: on('hash', remove),
  hlen: on('hash', count),
  hexists: on('hash', has),
  hincrby: on('hash', (items, [field, by]) => increment(items, by, field)),
};

const sets: CommandTable = {
  sadd: on('set', (items, names) => names.filter((name) => put(items, name, '')).length),
  srem: on('set', remove),
  scard: on('set', count),
  sismember: on('set', has),
  smove: between(
    'set',
    (items, [name]) => takeOut(items, name),
    (items, [name = '']) => put(items, name, ''),
    (item) => (item === undefined ? 0 : 1),
  ),
};

type End = 'left' | 'right';

const endOf = (word: string | undefined): End => (word === 'left' ? 'left' : 'right');
const takers = { left: (items: Item[]) => items.shift(), right: (items: Item[]) => items.pop() };

function push(items: Item[], end: End, values: readonly string[]): number {
  for (const value of values) items[end === 'left' ? 'unshift' : 'push']([value]);
  return items.length;
}

const lists: CommandTable = {
  lpush: on('list', (items, values) => push(items, 'left', values)),
  rpush: on('list', (items, values) => push(items, 'right', values)),
  lpop: on('list', (items) => takers.left(items)?.[0] ?? null),
  rpop: on('list', (items) => takers.right(items)?.[0] ?? null),
  llen: on('list', count),
  lindex: on('list', (items, [at]) => items.at(Number(at))?.[0] ?? null),
  lrange: on('list', (items) => items.map(([value = '']) => value)),
  lmove: between(
    'list',
    (items, [from]) => takers[endOf(from)](items),
    (items, [value = ''], [, to]) => push(items, endOf(to), [value]),
    (item) => item?.[0] ?? null,
  ),
};

const zsets: CommandTable = {
  zadd: on('zset', (items, [score = '', name = '']) => Number(put(items, name, score))),
  zincrby: on('zset', (items, [by, name]) => String(increment(items, by, name))),
  zrem: on('zset', remove),
  zcard: on('zset', count),
  zscore: on('zset', (items, [name]) => heldBy(items, name)),
  zrank: on('zset', (items, [name]) => {
    const at = placeOf(items, name);
    return at < 0 ? null : at;
  }),
  zrange: on('zset', (items) => items.map(([name = '']) => name)),
  zpopmin: on('zset', (items) => items.shift()?.slice() ?? []),
};

export const collectionCommands: CommandTable = { ...hashes, ...sets, ...lists, ...zsets };
