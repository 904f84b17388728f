/**
 * Reduces a key to digests that do not depend on the server's version or encodings. Values are read
 * in pages with ordinary read commands, so neither the tool nor the server handles a huge reply.
 */

import { createHash, type Hash } from 'node:crypto';
import { RedisError } from '../../base/errors.ts';
import { WeightedSemaphore } from '../../base/runtime/weighted-semaphore.ts';
import { HllSketch } from '../../model/hyperloglog/sketch.ts';
import type { Argument, Connection } from './connection.ts';
import { isTemporary, ServerError } from './errors.ts';

export interface Fingerprint {
  /** `none` if the key does not exist. */
  readonly type: string;
  readonly value?: string;
  /** For a stream: the groups' positions and pending entries, their consumers, and delivery counts. */
  readonly groups?: string;
  readonly consumers?: string;
  readonly deliveries?: string;
  /** Bounds of the expiry time in Unix milliseconds, or -1. They differ only before Redis 7. */
  readonly expiry: readonly [earliest: number, latest: number];
}

export interface ReaderOptions {
  /** True if the server has PEXPIRETIME. */
  readonly hasExpireTime: boolean;
  /** True if both servers count a stream's added and deleted entries, as Redis does since 7.0. */
  readonly hasStreamCounters: boolean;
  /** True if the server has HPEXPIRETIME. */
  readonly hasFieldExpiry: boolean;
}

type Contents = Omit<Fingerprint, 'type' | 'expiry'>;
/** Reads and digests up to `count` items. */
type ReadPage = (count: number) => Promise<{ readonly bytes: number; readonly isLast: boolean }>;

const absent: Fingerprint = { type: 'none', expiry: [-1, -1] };
/** The ring stores later expiry times as this one. */
const maxExpiryMs = 2 ** 48 - 1;
/** The size of a collection's elements is unknown at first, so pages start small and grow. */
const firstPageItems = 32;
const maxPageItems = 1024;
const targetPageBytes = 4 * 1024 * 1024;
/** A string counts as a series of items of this size. The first page holds any HyperLogLog. */
const stringItemBytes = 4096;
/** Limits the pages in flight, apart from each key's first. */
const maxLargePages = 16;
const maxAttempts = 10;

export class FingerprintReader {
  readonly #connection: Connection;
  readonly #options: ReaderOptions;
  readonly #largePages = new WeightedSemaphore(maxLargePages);

  constructor(connection: Connection, options: ReaderOptions) {
    this.#connection = connection;
    this.#options = options;
  }

  /** Reading is not atomic. A correct `likelyType` saves a request. */
  async read(key: Buffer, likelyType?: string): Promise<Fingerprint> {
    let guess = likelyType !== undefined && likelyType in this.#readers ? likelyType : undefined;
    for (let attempt = 1; ; attempt += 1) {
      try {
        const type = guess ?? (await this.#connection.call<string>('TYPE', key));
        if (type === 'none') return absent;
        // One request per key at a time, because a ring delays the next to preserve their order.
        const expiry = await this.#expiry(key);
        return expiry[0] === -2 ? absent : { type, expiry, ...(await this.#readers[type]?.(key)) };
      } catch (error) {
        if (!(error instanceof ServerError)) throw error;
        const wasReplaced = /^(WRONGTYPE|NOGROUP|ERR no such key)/.test(error.reply);
        if (!wasReplaced && (attempt === maxAttempts || !isTemporary(error))) throw error;
        // A key that is replaced during every attempt matches nothing, not even itself.
        if (attempt === maxAttempts) return { ...absent, type: `unstable at ${performance.now()}` };
        guess = undefined;
      }
    }
  }

  readonly #readers: { readonly [type: string]: (key: Buffer) => Promise<Contents> } = {
    string: (key) => this.#string(key),
    list: (key) => this.#ordered('LRANGE', key),
    zset: (key) => this.#ordered('ZRANGE', key),
    set: (key) => this.#unordered('SSCAN', key),
    hash: (key) => this.#unordered('HSCAN', key),
    stream: (key) => this.#stream(key),
  };

  async #expiry(key: Buffer): Promise<Fingerprint['expiry']> {
    if (this.#options.hasExpireTime) {
      const atMs = Math.min(await this.#call<number>('PEXPIRETIME', key), maxExpiryMs);
      return [atMs, atMs];
    }
    const now = async (): Promise<number> => {
      const [seconds, microseconds] = await this.#connection.call<string[]>('TIME');
      return Number(seconds) * 1000 + Math.floor(Number(microseconds) / 1000);
    };
    const [before, ttl, after] = await Promise.all([now(), this.#call<number>('PTTL', key), now()]);
    return ttl < 0 ? [ttl, ttl] : [Math.min(before + ttl, maxExpiryMs), after + ttl];
  }

  async #string(key: Buffer): Promise<Contents> {
    const hash = newHash();
    let offset = 0;
    await this.#readPages(async (count) => {
      const wanted = count * stringItemBytes;
      const page = await this.#call<Buffer>('GETRANGE', key, offset, offset + wanted - 1);
      const isLast = page.length < wanted;
      const registers = offset === 0 && isLast ? hyperLogLogRegisters(page) : undefined;
      if (offset === 0) hash.update(registers === undefined ? 's' : 'h');
      hash.update(registers ?? page);
      offset += page.length;
      return { bytes: page.length, isLast };
    });
    return { value: hash.digest('base64') };
  }

  async #ordered(command: 'LRANGE' | 'ZRANGE', key: Buffer): Promise<Contents> {
    const hasScores = command === 'ZRANGE';
    const options = hasScores ? ['WITHSCORES'] : [];
    const hash = newHash();
    let rank = 0;
    await this.#readPages(async (count) => {
      const page = await this.#call<Buffer[]>(command, key, rank, rank + count - 1, ...options);
      rank += count;
      const items = hasScores
        ? page.map((item, at) => (at % 2 === 1 ? parseScore(item) : item))
        : page;
      return { bytes: digestItems(hash, items), isLast: page.length < count * (hasScores ? 2 : 1) };
    });
    return { value: hash.digest('base64') };
  }

  /**
   * Adds up the elements' digests. A scan repeats elements only if the table is resized meanwhile,
   * and the resulting mismatch is rechecked like any other.
   */
  async #unordered(command: 'SSCAN' | 'HSCAN', key: Buffer): Promise<Contents> {
    const width = command === 'HSCAN' ? 2 : 1;
    let cursor = '0';
    let sum = 0n;
    await this.#readPages(async (count) => {
      const [next, page] = await this.#call<[Buffer, Buffer[]]>(
        command,
        key,
        cursor,
        'COUNT',
        count,
      );
      cursor = next.toString();
      const expiries = command === 'HSCAN' ? await this.#fieldExpiries(key, page) : [];
      let bytes = 0;
      for (let at = 0; at < page.length; at += width) {
        const hash = newHash();
        const expiry = Math.min(Math.max(0, expiries[at / width] ?? 0), maxExpiryMs);
        bytes += digestItems(hash, [...page.slice(at, at + width), expiry]);
        sum += BigInt(`0x${hash.digest('hex')}`);
      }
      return { bytes, isLast: cursor === '0' };
    });
    return { value: sum.toString(32) };
  }

  /** `page` alternates between fields and values. */
  async #fieldExpiries(key: Buffer, page: readonly Buffer[]): Promise<readonly number[]> {
    if (!this.#options.hasFieldExpiry || page.length === 0) return [];
    const fields = page.filter((_, at) => at % 2 === 0);
    return this.#call('HPEXPIRETIME', key, 'FIELDS', fields.length, ...fields);
  }

  /** Leaves out idle times and `entries-read`, which differ even between Redis and its replicas. */
  async #stream(key: Buffer): Promise<Contents> {
    const [value, groups, consumers, deliveries] = [newHash(), newHash(), newHash(), newHash()];
    const counters = this.#options.hasStreamCounters
      ? ['max-deleted-entry-id', 'entries-added']
      : [];
    const info = await this.#call<unknown[]>('XINFO', 'STREAM', key);
    digestItems(
      value,
      ['last-generated-id', ...counters].map((name) => fieldOf(info, name)),
    );
    await this.#readById(
      (from, count) => this.#call('XRANGE', key, from, '+', 'COUNT', count),
      (entry) => digestItems(value, entry),
    );
    const allGroups = fieldOf(info, 'groups') === 0 ? [] : await this.#listByName('GROUPS', key);
    for (const group of allGroups) {
      const name = nameOf(group);
      digestItems(groups, [[name, fieldOf(group, 'last-delivered-id')]]);
      await this.#readById(
        (from, count) => this.#call('XPENDING', key, name, from, '+', count),
        ([id, consumer, , times]) =>
          digestItems(groups, [id, consumer]) + digestItems(deliveries, [times]),
      );
      digestItems(consumers, [(await this.#listByName('CONSUMERS', key, name)).map(nameOf)]);
    }
    return {
      value: value.digest('base64'),
      groups: groups.digest('base64'),
      consumers: consumers.digest('base64'),
      deliveries: deliveries.digest('base64'),
    };
  }

  async #listByName(...args: Argument[]): Promise<unknown[][]> {
    const rows = await this.#call<unknown[][]>('XINFO', ...args);
    return rows.sort((a, b) => nameOf(a).compare(nameOf(b)));
  }

  /** Pages through rows that start with a stream ID. `digest` returns the size of a row. */
  #readById(
    fetchRows: (from: string, count: number) => Promise<unknown[][]>,
    digest: (row: unknown[]) => number,
  ): Promise<void> {
    let from = '-';
    return this.#readPages(async (count) => {
      const rows = await fetchRows(from, count);
      const bytes = rows.reduce((total, row) => total + digest(row), 0);
      const next = rows.length < count ? undefined : nextStreamId(String(rows.at(-1)?.[0]));
      from = next ?? from;
      return { bytes, isLast: next === undefined };
    });
  }

  async #readPages(readPage: ReadPage): Promise<void> {
    let count = firstPageItems;
    let page = await readPage(count);
    while (!page.isLast) {
      const growth = Math.min(8, targetPageBytes / page.bytes);
      count = Math.min(maxPageItems, Math.ceil(count * growth));
      page = await this.#largePages.run(1, () => readPage(count));
    }
  }

  #call<T>(command: string, ...args: Argument[]): Promise<T> {
    return this.#connection.callBuffer<T>(command, ...args);
  }
}

function newHash(): Hash {
  return createHash('sha256');
}

/** Hashes parts of a reply unambiguously, and returns the size of their strings. */
function digestItems(hash: Hash, items: readonly unknown[]): number {
  let bytes = 0;
  for (const item of items) {
    if (Buffer.isBuffer(item)) {
      hash.update(`$${item.length};`).update(item);
      bytes += item.length;
    } else if (Array.isArray(item)) bytes += digestItems(hash.update(`*${item.length};`), item);
    else hash.update(`:${item};`);
  }
  return bytes;
}

/** Redis versions format the same score differently. */
function parseScore(text: Buffer): number {
  return Number(text.toString().replace('inf', 'Infinity'));
}

/** Equal HyperLogLogs can differ in their encoding and cached count. */
function hyperLogLogRegisters(bytes: Buffer): Uint8Array | undefined {
  if (bytes.toString('latin1', 0, 4) !== 'HYLL') return undefined;
  try {
    return new HllSketch(bytes, 0).registers;
  } catch (error) {
    if (!(error instanceof RedisError)) throw error;
    return undefined;
  }
}

function fieldOf(pairs: readonly unknown[], name: string): unknown {
  const at = pairs.findIndex((item, index) => index % 2 === 0 && String(item) === name);
  return at < 0 ? undefined : pairs[at + 1];
}

function nameOf(pairs: readonly unknown[]): Buffer {
  return fieldOf(pairs, 'name') as Buffer;
}

/** Exclusive ranges would need Redis 6.2. Returns undefined after the highest possible ID. */
function nextStreamId(id: string): string | undefined {
  const [ms = 0n, sequence = 0n] = id.split('-').map(BigInt);
  const next = (ms << 64n) + sequence + 1n;
  return next >> 128n ? undefined : `${next >> 64n}-${BigInt.asUintN(64, next)}`;
}
