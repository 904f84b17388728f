/** A plain model of the types that have elements, and random commands that act on it (combinations.ts). */
import { DoubleReply } from '../../lib/redis/resp/reply.ts';
import type { SeededRandom } from './seeded-random.ts';
import type { CommandArg } from './sim-connection.ts';

export const collectionTypes = ['hash', 'set', 'zset', 'list', 'stream', 'string'] as const;
export type CollectionType = (typeof collectionTypes)[number];
export type Request = readonly CommandArg[];

interface Item {
  /** A field, a member, a list item or a stream ID. */
  name: string;
  /** A field's value, a score, the value in a stream entry, or a whole string. */
  value: string;
  expireAtMs?: number;
}

interface Value {
  type: CollectionType;
  /** In the order of the list or stream. */
  items: Item[];
  expireAtMs?: number;
  /** The consumer group of a stream. */
  group?: { lastId: number; pending: string[] };
}

export type Model = Map<string, Value>;

export interface Command {
  readonly words: Request;
  /** The key whose `DUMP` replaces `dumpPayload` in the words. */
  readonly dumped?: string;
  /** Changes the model and returns the expected reply, or `anyReply`. */
  apply(model: Model): unknown;
}

export const dumpPayload = '(payload)';
export const anyReply: unique symbol = Symbol('any reply');

const range = (length: number): number[] => Array.from({ length }, (_, at) => at);
/** Few enough that elements are often overwritten, and removed ones are added again. */
const names = range(14).map((at) => (at % 5 === 4 ? `m${at}`.padEnd(40, '.') : `m${at}`));
const namesOf = (items: readonly Item[]): string[] => items.map(({ name }) => name);
const compareNames = (a: Item, b: Item): number => (a.name < b.name ? -1 : 1);
const byScore = (items: readonly Item[]): Item[] =>
  items.toSorted((a, b) => Number(a.value) - Number(b.value) || compareNames(a, b));
const idOf = (name: string): number => Number.parseInt(name, 10);

/** Returns all expiry times of keys and fields. */
export function deadlinesOf(model: Model): number[] {
  const all = [...model.values()].flatMap((value) => [value, ...value.items]);
  return all.flatMap(({ expireAtMs }) => expireAtMs ?? []);
}

export function removeExpired(model: Model, nowMs: number): void {
  const hasExpired = ({ expireAtMs = Number.POSITIVE_INFINITY }): boolean => expireAtMs <= nowMs;
  for (const [key, value] of model) {
    if (hasExpired(value)) model.delete(key);
    else remove(model, key, hasExpired);
  }
}

/** Adds or replaces items, and returns the number of new ones. */
function put(model: Model, key: string, type: CollectionType, items: readonly Item[]): number {
  const value = model.get(key) ?? { type, items: [] };
  const before = value.items.length;
  const replaced = namesOf(items);
  value.items = value.items.filter(({ name }) => !replaced.includes(name));
  value.items.push(...structuredClone(items));
  model.set(key, value);
  return value.items.length - before;
}

/** Removes the selected items, and returns their number. */
function remove(model: Model, key: string, selects: (item: Item, at: number) => boolean): number {
  const value = model.get(key);
  if (value === undefined) return 0;
  const before = value.items.length;
  value.items = value.items.filter((item, at) => !selects(item, at));
  if (value.items.length === 0 && value.type !== 'stream') model.delete(key);
  return before - value.items.length;
}

function removeNamed(model: Model, key: string, removed: readonly string[]): number {
  return remove(model, key, ({ name }) => removed.includes(name));
}

/** Replaces a key as a `STORE` command does, and returns its size. */
function store(model: Model, key: string, type: CollectionType, items: readonly Item[]): number {
  model.delete(key);
  return items.length === 0 ? 0 : put(model, key, type, items);
}

const itemsOf = (model: Model, key: string): Item[] => model.get(key)?.items ?? [];

const stringOf = (model: Model, key: string): string => itemsOf(model, key)[0]?.value ?? '';

/** Overwrites a part of a string, and returns its new length. */
function patchString(model: Model, key: string, offset: number, text: string): number {
  const old = stringOf(model, key).padEnd(offset, '\0');
  const value = old.slice(0, offset) + text + old.slice(offset + text.length);
  put(model, key, 'string', [{ name: '', value }]);
  return value.length;
}

export class CommandGenerator {
  readonly #random: SeededRandom;
  readonly #keys: readonly string[];
  readonly #types: readonly CollectionType[];
  #serial = 0;

  /** New collections get one of `types`. */
  constructor(random: SeededRandom, keys: readonly string[], types: readonly CollectionType[]) {
    this.#random = random;
    this.#keys = keys;
    this.#types = types;
  }

  /** Returns a command that succeeds in this state. `deadlineMs` returns a time for an expiry. */
  next(model: Model, deadlineMs: () => number): Command {
    const random = this.#random;
    const key = random.pick(this.#keys);
    const value = model.get(key);
    if (value === undefined) return this.#add(key, random.pick(this.#types));
    const share = random.unit();
    if (share < 0.7) return this.change(model, key);
    if (share < 0.86) return this.copy(model, key);
    if (share < 0.88) return { words: ['DEL', key], apply: (state) => Number(state.delete(key)) };
    return value.type === 'hash' && random.chance(0.7)
      ? this.#expireFields(key, deadlineMs())
      : this.#expire(key, random.chance(0.8) ? deadlineMs() : undefined);
  }

  /** Returns a command that adds, changes or removes elements of an existing key. */
  change(model: Model, key: string): Command {
    const value = model.get(key) as Value;
    const random = this.#random;
    if (random.chance(0.45)) return this.#add(key, value.type);
    // Recent elements are preferred, because they have rows of their own.
    const count = random.pick([1, 1, 2, 3, 8]);
    const items = random.chance(0.5) ? value.items.toReversed() : random.shuffled(value.items);
    const chosen = namesOf(items.slice(0, count));
    const named = (name: string): Command => ({
      words: [name, key, ...(chosen.length > 0 ? chosen : ['1-1'])],
      apply: (state) => removeNamed(state, key, chosen),
    });
    const others: Record<CollectionType, () => Command[]> = {
      hash: () => [named('HDEL'), named('HDEL'), this.#increment(key, 'hash')],
      set: () => [named('SREM')],
      zset: () => [named('ZREM'), ...this.#sortedSetChanges(key, count)],
      list: () => this.#listChanges(key, count, chosen[0] as string),
      stream: () => [named('XDEL'), ...this.#streamChanges(key, value, count)],
      string: () => this.#stringChanges(key),
    };
    return random.pick(others[value.type]());
  }

  #text(): string {
    this.#serial += 1;
    return `v${this.#serial}`.padEnd(this.#random.pick([1, 1, 60]), '.');
  }

  #add(key: string, type: CollectionType): Command {
    const random = this.#random;
    const chosen = random.shuffled(names).slice(0, random.pick([1, 1, 2, 4, 9]));
    const adding = (words: Request, items: readonly Item[]): Command => ({
      words,
      apply: (model) => put(model, key, type, items),
    });
    if (type === 'string') return this.#edit(key);
    if (type === 'set') {
      const members = chosen.map((name) => ({ name, value: '' }));
      return adding(['SADD', key, ...chosen], members);
    }
    if (type === 'hash') {
      const fields = chosen.map((name) => ({ name, value: this.#text() }));
      return adding(['HSET', key, ...fields.flatMap(({ name, value }) => [name, value])], fields);
    }
    if (type === 'zset') {
      const members = chosen.map((name) => ({ name, value: `${random.below(9)}` }));
      return adding(['ZADD', key, ...members.flatMap(({ name, value }) => [value, name])], members);
    }
    return type === 'list' ? this.#push(key, chosen.length) : this.#append(key);
  }

  #edit(key: string): Command {
    const text = this.#text();
    const random = this.#random;
    const offset = random.chance(0.3) ? undefined : random.below(random.pick([30, 200]));
    return {
      words: offset === undefined ? ['APPEND', key, text] : ['SETRANGE', key, offset, text],
      apply: (model) => patchString(model, key, offset ?? stringOf(model, key).length, text),
    };
  }

  #stringChanges(key: string): Command[] {
    const [at, text] = [this.#random.below(200), this.#text()];
    const setBit: Command = {
      words: ['SETBIT', key, 8 * at + 7, 1],
      apply: (model) => {
        const byte = stringOf(model, key).charCodeAt(at) || 0;
        patchString(model, key, at, String.fromCharCode(byte | 1));
        return byte & 1;
      },
    };
    const replace: Command = {
      words: ['SET', key, text, 'GET'],
      apply: (model) => {
        const before = stringOf(model, key);
        store(model, key, 'string', [{ name: '', value: text }]);
        return before;
      },
    };
    return [setBit, setBit, this.#edit(key), replace];
  }

  #push(key: string, count: number): Command {
    const items = range(count).map(() => ({ name: this.#text(), value: '' }));
    const isLeft = this.#random.chance(0.3);
    return {
      words: [isLeft ? 'LPUSH' : 'RPUSH', key, ...namesOf(items)],
      apply: (model) => {
        put(model, key, 'list', items);
        const all = itemsOf(model, key);
        if (isLeft) all.unshift(...all.splice(-count).reverse());
        return all.length;
      },
    };
  }

  #append(key: string): Command {
    const value = this.#text();
    const name = `${this.#serial}-0`;
    return {
      words: ['XADD', key, name, 'field', value],
      apply: (model) => put(model, key, 'stream', [{ name, value }]) && name,
    };
  }

  #increment(key: string, type: 'hash' | 'zset'): Command {
    const name = type === 'hash' ? 'count' : this.#random.pick(names);
    return {
      words: type === 'hash' ? ['HINCRBY', key, name, 1] : ['ZINCRBY', key, 1, name],
      apply: (model) => {
        const before = itemsOf(model, key).find((item) => item.name === name);
        const sum = Number(before?.value ?? 0) + 1;
        put(model, key, type, [{ ...before, name, value: `${sum}` }]);
        return type === 'hash' ? sum : anyReply;
      },
    };
  }

  #sortedSetChanges(key: string, count: number): Command[] {
    const removeLowest = (model: Model): number =>
      removeNamed(model, key, namesOf(byScore(itemsOf(model, key)).slice(0, count)));
    return [
      this.#increment(key, 'zset'),
      { words: ['ZREMRANGEBYRANK', key, 0, count - 1], apply: removeLowest },
      {
        words: ['ZPOPMIN', key, count],
        apply: (model) => {
          removeLowest(model);
          return anyReply;
        },
      },
    ];
  }

  #listChanges(key: string, count: number, existing: string): Command[] {
    const item = { name: this.#text(), value: '' };
    const pop = (name: string, inOrder: (items: Item[]) => Item[]): Command => ({
      words: [name, key, count],
      apply: (model) => {
        const popped = namesOf(inOrder(itemsOf(model, key)).slice(0, count));
        removeNamed(model, key, popped);
        return popped;
      },
    });
    return [
      pop('LPOP', (items) => items),
      pop('RPOP', (items) => items.toReversed()),
      { words: ['LREM', key, 0, existing], apply: (model) => removeNamed(model, key, [existing]) },
      {
        words: ['LTRIM', key, count, -1],
        apply: (model) => {
          remove(model, key, (_, at) => at < count);
          return '+OK';
        },
      },
      {
        words: ['LSET', key, -1, item.name],
        apply: (model) => {
          itemsOf(model, key).splice(-1, 1, { ...item });
          return '+OK';
        },
      },
      {
        words: ['LINSERT', key, 'BEFORE', existing, item.name],
        apply: (model) => {
          const items = itemsOf(model, key);
          items.splice(namesOf(items).indexOf(existing), 0, { ...item });
          return items.length;
        },
      },
    ];
  }

  #streamChanges(key: string, { group }: Value, count: number): Command[] {
    const streamOf = (model: Model): Value => model.get(key) as Value;
    const groupOf = (model: Model) => streamOf(model).group as NonNullable<Value['group']>;
    const trim: Command = {
      words: ['XTRIM', key, 'MAXLEN', count],
      apply: (model) => remove(model, key, (_, at) => at < itemsOf(model, key).length - count),
    };
    const create: Command = {
      words: ['XGROUP', 'CREATE', key, 'group', 0],
      apply: (model) => {
        streamOf(model).group = { lastId: 0, pending: [] };
        return '+OK';
      },
    };
    const read: Command = {
      words: ['XREADGROUP', 'GROUP', 'group', 'reader', 'COUNT', count, 'STREAMS', key, '>'],
      apply: (model) => {
        const state = groupOf(model);
        const unread = namesOf(itemsOf(model, key)).filter((name) => idOf(name) > state.lastId);
        state.pending.push(...unread.slice(0, count));
        state.lastId = Math.max(state.lastId, ...state.pending.map(idOf));
        return anyReply;
      },
    };
    const acknowledged = group?.pending.slice(0, count) ?? [];
    const acknowledge: Command = {
      words: ['XACK', key, 'group', '1-1', ...acknowledged],
      apply: (model) => groupOf(model).pending.splice(0, acknowledged.length).length,
    };
    const deleteConsumer: Command = {
      words: ['XGROUP', 'DELCONSUMER', key, 'group', 'reader'],
      apply: (model) => groupOf(model).pending.splice(0).length,
    };
    const destroy: Command = {
      words: ['XGROUP', 'DESTROY', key, 'group'],
      apply: (model) => Number(Reflect.deleteProperty(streamOf(model), 'group')),
    };
    const appends = [this.#append(key), this.#append(key)];
    const removal = this.#random.pick([deleteConsumer, destroy]);
    return [
      trim,
      ...appends,
      ...(group === undefined ? [create] : [read, read, acknowledge, removal]),
    ];
  }

  /** Returns a command that creates a collection in bulk from an existing key. */
  copy(model: Model, from: string, keepsSource = false): Command {
    const random = this.#random;
    const to = random.pick(this.#keys.filter((key) => key !== from));
    const copying = (words: Request, reply: unknown): Command => ({
      words,
      apply: (state) => {
        const value = state.get(from);
        if (value !== undefined) state.set(to, structuredClone(value));
        if (words[0] === 'RENAME') state.delete(from);
        return value === undefined ? 0 : reply;
      },
    });
    const copy = copying(['COPY', from, to, 'REPLACE'], 1);
    const stores = this.#stores(model, from, to);
    if (keepsSource) return random.pick([copy, ...stores]);
    const { expireAtMs = 0, type } = model.get(from) as Value;
    const restores = [
      ['RESTORE', to, expireAtMs, dumpPayload, 'ABSTTL', 'REPLACE'],
      ...(type === 'string'
        ? []
        : [['DYN.RESTORE', to, 0, dumpPayload, 'END', expireAtMs, 'REPLACE']]),
    ].map((words) => ({ ...copying(words, '+OK'), dumped: from }));
    return random.pick([copy, copying(['RENAME', from, to], '+OK'), ...restores, ...stores]);
  }

  #stores(model: Model, from: string, to: string): Command[] {
    const { type } = model.get(from) as Value;
    const other = this.#random.pick(this.#keys.filter((key) => model.get(key)?.type === type));
    const storing = (words: Request, result: CollectionType, of: (state: Model) => Item[]) => ({
      words,
      apply: (state: Model) => store(state, to, result, of(state)),
    });
    // If both keys have a member, it gets the higher score.
    const union = (state: Model): Item[] => {
      const both = byScore([...itemsOf(state, from), ...itemsOf(state, other)]);
      return [...new Map(both.map((item) => [item.name, item])).values()];
    };
    if (type === 'set') return [storing(['SUNIONSTORE', to, from, other], type, union)];
    if (type === 'zset') {
      return [
        storing(['ZUNIONSTORE', to, 2, from, other, 'AGGREGATE', 'MAX'], type, union),
        storing(['ZRANGESTORE', to, from, 1, -1], type, (state) =>
          byScore(itemsOf(state, from)).slice(1),
        ),
      ];
    }
    const sorted = (state: Model): Item[] => itemsOf(state, from).toSorted(compareNames);
    return type === 'list' ? [storing(['SORT', from, 'ALPHA', 'STORE', to], type, sorted)] : [];
  }

  #expire(key: string, atMs: number | undefined): Command {
    return {
      words: atMs === undefined ? ['PERSIST', key] : ['PEXPIREAT', key, atMs],
      apply: (model) => {
        const { expireAtMs, ...rest } = model.get(key) as Value;
        model.set(key, atMs === undefined ? rest : { ...rest, expireAtMs: atMs });
        return Number((atMs ?? expireAtMs) !== undefined);
      },
    };
  }

  #expireFields(key: string, atMs: number): Command {
    const fields = this.#random.shuffled(names).slice(0, this.#random.pick([2, 5, names.length]));
    return {
      words: ['HPEXPIREAT', key, atMs, 'FIELDS', fields.length, ...fields],
      apply: (model) =>
        fields.map((field) => {
          const item = itemsOf(model, key).find(({ name }) => name === field);
          if (item !== undefined) item.expireAtMs = atMs;
          return item === undefined ? -2 : 1;
        }),
    };
  }
}

export interface Query {
  readonly words: Request;
  readonly expected: unknown;
  /** Puts the reply in the form of `expected`. */
  readonly normalize?: (reply: unknown) => unknown;
}

/**
 * Returns the reads that show all of a key. Those that name their elements come first, because they
 * read the rows directly while the collection is not loaded.
 */
export function queriesFor(model: Model, key: string): readonly Query[] {
  const value = model.get(key);
  const general = [
    { words: ['TYPE', key], expected: `+${value?.type ?? 'none'}` },
    { words: ['PEXPIRETIME', key], expected: value ? (value.expireAtMs ?? -1) : -2 },
  ];
  return value === undefined ? general : [...general, ...contentQueries(key, value)];
}

function contentQueries(key: string, { type, items, group }: Value): readonly Query[] {
  const found = names.map((name) => items.find((item) => item.name === name));
  const size = (name: string): Query => ({ words: [name, key], expected: items.length });
  const sorted = (name: string, expected: readonly string[]): Query => ({
    words: [name, key],
    expected: expected.toSorted(),
    normalize: (reply) => (Array.isArray(reply) ? reply.toSorted() : reply),
  });
  switch (type) {
    case 'hash':
      return [
        { words: ['HMGET', key, ...names], expected: found.map((item) => item?.value ?? null) },
        {
          words: ['HPEXPIRETIME', key, 'FIELDS', names.length, ...names],
          expected: found.map((item) => (item ? (item.expireAtMs ?? -1) : -2)),
        },
        size('HLEN'),
        sorted('HKEYS', namesOf(items)),
        sorted(
          'HVALS',
          items.map(({ value }) => value),
        ),
      ];
    case 'set':
      return [
        { words: ['SMISMEMBER', key, ...names], expected: found.map((item) => (item ? 1 : 0)) },
        size('SCARD'),
        sorted('SMEMBERS', namesOf(items)),
      ];
    case 'zset':
      return [
        {
          words: ['ZMSCORE', key, ...names],
          expected: found.map((item) => (item ? new DoubleReply(Number(item.value)) : null)),
        },
        size('ZCARD'),
        { words: ['ZRANGE', key, 0, -1], expected: namesOf(byScore(items)) },
      ];
    case 'string': {
      const text = items[0]?.value ?? '';
      return [
        { words: ['GETRANGE', key, 3, 40], expected: text.slice(3, 41) },
        { words: ['STRLEN', key], expected: text.length },
        { words: ['GET', key], expected: text },
        { words: ['MGET', key, key], expected: [text, text] },
      ];
    }
    case 'list':
      return [size('LLEN'), { words: ['LRANGE', key, 0, -1], expected: namesOf(items) }];
    case 'stream': {
      const entries = items.map(({ name, value }) => [name, ['field', value]]);
      const pending: Query = {
        words: ['XPENDING', key, 'group', '-', '+', 1000],
        expected: group?.pending ?? '-NOGROUP',
        normalize: (reply) =>
          Array.isArray(reply) ? reply.map(([id]) => id) : `${reply}`.split(' ')[0],
      };
      const range = { words: ['XRANGE', key, '-', '+'], expected: entries };
      return [size('XLEN'), range, pending];
    }
  }
}
