/**
 * Generates the requests of a linearizability test. Each history uses two keys and a random handful
 * of related commands. Using all commands at once would let one command mask a bug in another.
 */
import type { SeededRandom } from '../sim/seeded-random.ts';

/** A single command, or a transaction that may watch keys first. */
export interface Request {
  readonly commands: readonly (readonly string[])[];
  readonly isTransaction?: boolean;
  readonly watched?: readonly string[];
}

interface CommandInputs {
  readonly random: SeededRandom;
  readonly key: string;
  readonly other: string;
  /** A numeric value that is unique within the history. */
  readonly value: string;
}

type CommandGenerator = (inputs: CommandInputs) => readonly string[];

const ttls = ['30', '100', '350'] as const;
/** An expiry time in the year 2100. */
const farFutureMs = '4102444800000';
const elements = ['e', 'f', 'g'] as const;
const element = ({ random }: CommandInputs): string => random.pick(elements);
const ttl = ({ random }: CommandInputs): string => random.pick(ttls);

const generators = {
  get: ({ key }) => ['get', key],
  set: ({ key, value }) => ['set', key, value],
  getset: ({ key, value }) => ['getset', key, value],
  setget: ({ key, value }) => ['set', key, value, 'get'],
  setxx: ({ key, value }) => ['set', key, value, 'xx'],
  setnx: ({ key, value }) => ['setnx', key, value],
  getdel: ({ key }) => ['getdel', key],
  del: ({ key }) => ['del', key],
  exists: ({ key }) => ['exists', key],
  incr: ({ key }) => ['incr', key],
  decr: ({ key }) => ['decr', key],
  incrby: ({ key, random }) => ['incrby', key, String(random.between(2, 9))],
  decrby: ({ key, random }) => ['decrby', key, String(random.between(2, 9))],
  incrbyfloat: ({ key }) => ['incrbyfloat', key, '0.5'],
  append: ({ key, value }) => ['append', key, value],
  strlen: ({ key }) => ['strlen', key],
  setrange: ({ key, value, random }) => ['setrange', key, String(random.below(6)), value],
  getrange: ({ key, random }) => ['getrange', key, String(random.below(4)), '-1'],
  lock: (inputs) => ['set', inputs.key, inputs.value, 'nx', 'px', ttl(inputs)],
  setpx: (inputs) => ['set', inputs.key, inputs.value, 'px', ttl(inputs)],
  psetex: (inputs) => ['psetex', inputs.key, ttl(inputs), inputs.value],
  keepttl: ({ key, value }) => ['set', key, value, 'keepttl'],
  pexpire: (inputs) => ['pexpire', inputs.key, ttl(inputs)],
  expirenx: (inputs) => ['pexpire', inputs.key, ttl(inputs), 'nx'],
  expiregt: (inputs) => ['pexpire', inputs.key, ttl(inputs), 'gt'],
  expireat: ({ key }) => ['pexpireat', key, farFutureMs],
  past: ({ key }) => ['pexpireat', key, '1'],
  expiretime: ({ key }) => ['pexpiretime', key],
  setex: ({ key, value }) => ['setex', key, '1', value],
  ttl: ({ key }) => ['ttl', key],
  getex: (inputs) => ['getex', inputs.key, 'px', ttl(inputs)],
  getexPersist: ({ key }) => ['getex', key, 'persist'],
  persist: ({ key }) => ['persist', key],
  pttl: ({ key }) => ['pttl', key],
  rename: ({ key, other }) => ['rename', key, other],
  renamenx: ({ key, other }) => ['renamenx', key, other],
  copy: ({ key, other }) => ['copy', key, other, 'replace'],
  copynx: ({ key, other }) => ['copy', key, other],
  mget: ({ key, other }) => ['mget', key, other],
  mset: ({ key, other, value }) => ['mset', key, value, other, value],
  msetnx: ({ key, other, value }) => ['msetnx', key, value, other, value],
  hset: (inputs) => ['hset', inputs.key, element(inputs), inputs.value],
  hsetnx: (inputs) => ['hsetnx', inputs.key, element(inputs), inputs.value],
  hget: (inputs) => ['hget', inputs.key, element(inputs)],
  hmget: ({ key }) => ['hmget', key, ...elements],
  hdel: (inputs) => ['hdel', inputs.key, element(inputs)],
  hlen: ({ key }) => ['hlen', key],
  hexists: (inputs) => ['hexists', inputs.key, element(inputs)],
  hincrby: (inputs) => ['hincrby', inputs.key, element(inputs), '1'],
  sadd: (inputs) => ['sadd', inputs.key, element(inputs)],
  srem: (inputs) => ['srem', inputs.key, element(inputs)],
  scard: ({ key }) => ['scard', key],
  sismember: (inputs) => ['sismember', inputs.key, element(inputs)],
  smove: (inputs) => ['smove', inputs.key, inputs.other, element(inputs)],
  lpush: ({ key, value }) => ['lpush', key, value],
  rpush: ({ key, value }) => ['rpush', key, value],
  lpop: ({ key }) => ['lpop', key],
  rpop: ({ key }) => ['rpop', key],
  llen: ({ key }) => ['llen', key],
  lindex: ({ key, random }) => ['lindex', key, random.pick(['0', '-1', '1'])],
  lrange: ({ key }) => ['lrange', key, '0', '-1'],
  lmove: ({ key, other, random }) => ['lmove', key, other, 'left', random.pick(['left', 'right'])],
  zadd: (inputs) => ['zadd', inputs.key, String(inputs.random.below(4)), element(inputs)],
  zincrby: (inputs) => ['zincrby', inputs.key, '1', element(inputs)],
  zrem: (inputs) => ['zrem', inputs.key, element(inputs)],
  zcard: ({ key }) => ['zcard', key],
  zscore: (inputs) => ['zscore', inputs.key, element(inputs)],
  zrank: (inputs) => ['zrank', inputs.key, element(inputs)],
  zrange: ({ key }) => ['zrange', key, '0', '-1'],
  zpopmin: ({ key }) => ['zpopmin', key],
} as const satisfies Readonly<Record<string, CommandGenerator>>;

type Kind = keyof typeof generators;

interface Mix {
  /** Commands that every history uses, with double weight. */
  readonly always: readonly Kind[];
  /** Commands from which each history picks a random subset. */
  readonly some: readonly Kind[];
  /** Fraction of requests that are transactions. */
  readonly transactions?: number;
  /** Fraction of transactions that watch a key. */
  readonly watching?: number;
}

const mixes = {
  registers: { always: ['get', 'set'], some: ['getset', 'setget', 'setxx', 'del', 'mget', 'mset'] },
  counters: {
    always: ['incr', 'get', 'set'],
    some: ['incrby', 'decr', 'decrby', 'incrbyfloat', 'getset', 'del', 'getdel'],
  },
  texts: {
    always: ['append', 'get'],
    some: ['set', 'setrange', 'getrange', 'strlen', 'getdel', 'exists', 'setnx'],
  },
  locks: {
    always: ['lock', 'get'],
    some: ['del', 'pttl', 'pexpire', 'persist', 'set', 'exists', 'getdel'],
  },
  expiries: {
    always: ['setpx', 'get', 'pttl'],
    some: [
      ...(['psetex', 'keepttl', 'pexpire', 'expirenx', 'expiregt', 'getex'] as const),
      ...(['getexPersist', 'persist', 'incr', 'setnx', 'expireat', 'past'] as const),
      ...(['expiretime', 'setex', 'ttl'] as const),
    ],
  },
  claims: {
    always: ['set', 'rename'],
    some: ['get', 'renamenx', 'copy', 'copynx', 'exists', 'msetnx', 'del', 'incr'],
  },
  /**
   * Cheap to check even at high concurrency, because counter replies reveal the execution order.
   */
  tallies: { always: ['incr', 'get'], some: ['incrby', 'exists'], transactions: 0.3 },
  transactions: {
    always: ['get', 'set'],
    some: ['incr', 'append', 'del', 'getset', 'setnx', 'exists', 'msetnx'],
    ...{ transactions: 0.5, watching: 0.5 },
  },
  hashes: {
    always: ['hset', 'hget'],
    some: [
      ...(['hdel', 'hlen', 'hmget', 'hincrby', 'hsetnx', 'hexists'] as const),
      ...(['del', 'pexpire', 'rename', 'exists'] as const),
    ],
    ...{ transactions: 0.2, watching: 0.5 },
  },
  sets: {
    always: ['sadd', 'sismember'],
    some: ['srem', 'scard', 'smove', 'del', 'copy', 'pexpire'],
    ...{ transactions: 0.2, watching: 0.5 },
  },
  lists: {
    always: ['rpush', 'lpop'],
    some: ['lpush', 'rpop', 'llen', 'lindex', 'lrange', 'lmove', 'del', 'rename'],
    ...{ transactions: 0.2, watching: 0.5 },
  },
  scores: {
    always: ['zadd', 'zrange'],
    some: ['zincrby', 'zrem', 'zcard', 'zscore', 'zrank', 'zpopmin', 'del', 'copy'],
    ...{ transactions: 0.2, watching: 0.5 },
  },
  types: {
    always: ['set', 'hset'],
    some: ['get', 'hget', 'sadd', 'rpush', 'zadd', 'del', 'rename', 'copy', 'getset', 'incr'],
    transactions: 0.2,
  },
} as const satisfies Readonly<Record<string, Mix>>;

export type MixName = keyof typeof mixes;
export const mixNames = Object.keys(mixes) as readonly MixName[];

/** Puts a plain SET in a transaction, which is fenced outside strict mode too. */
export function fencePlainSet(request: Request): Request {
  const isPlainSet = /^(set \S+ \S+( px \d+)?$|p?setex )/.test(
    request.commands[0]?.join(' ') ?? '',
  );
  return isPlainSet ? { ...request, isTransaction: true } : request;
}

/** Generates random requests for all clients of one history. */
export class RequestMix {
  readonly #random: SeededRandom;
  readonly #keys: readonly string[];
  readonly #kinds: readonly Kind[];
  readonly #transactions: number;
  readonly #watching: number;
  #values = 0;

  /** `group` separates this history's keys from those of other histories. */
  constructor(random: SeededRandom, name: MixName, group: string, isTagged = true) {
    const { always, some, transactions = 0, watching = 0 }: Mix = mixes[name];
    this.#random = random;
    this.#keys = isTagged ? [`{${group}}a`, `{${group}}b`] : [`${group}a`, `b${group}`];
    const chosen = random.shuffled(some).slice(0, random.between(1, 4));
    this.#kinds = [...always, ...always, ...chosen];
    this.#transactions = transactions;
    this.#watching = watching;
  }

  next(): Request {
    if (!this.#random.chance(this.#transactions)) return { commands: [this.#command()] };
    const commands = Array.from({ length: this.#random.between(1, 3) }, () => this.#command());
    const watched = this.#random.chance(this.#watching) ? [this.#key()] : [];
    return { commands, isTransaction: true, watched };
  }

  #command(): readonly string[] {
    const key = this.#key();
    const other = this.#keys.find((one) => one !== key) ?? key;
    this.#values += 1;
    const value = String(100 + this.#values);
    const generate: CommandGenerator = generators[this.#random.pick(this.#kinds)];
    return generate({ random: this.#random, key, other, value });
  }

  /** Picks the first key most of the time, so that clients contend for it. */
  #key(): string {
    return this.#keys[this.#random.chance(0.8) ? 0 : 1] ?? '';
  }
}
