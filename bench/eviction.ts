/**
 * Measures eviction on one node and on three:
 *
 *   size   how well a node keeps to `maxmemory` while ten times that much is written
 *   hits   the hit rate of a Zipf workload, beside Redis with as many keys
 *   cpu    the servers' CPU time per new hash or set, at the limit and below it
 *
 *   npm run bench:eviction -- [--parts size,hits,cpu] [--nodes 1,3] [--megabytes n] [--requests n]
 *                             [--types hash,set] [--elements 5,40] [--pipelines 1,50]
 *                             [--caches 2,40]   the data that `cpu` starts with, in MB
 *                             [--cache-bytes 256mb] [--report]
 */
import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { Redis } from 'ioredis';
import { SeededRandom } from '../spec/sim/seeded-random.ts';
import { type RingNode, RingProcess } from '../spec/support/ring-process.ts';
import { parseOptions } from '../spec/support/script-options.ts';
import { RealRedis } from '../spec/support/server-process.ts';
import { zipfianRanks } from './key-distributions.ts';
import { cpuMicros, waitUntilIdle } from './processes.ts';
import { ResultTable, reportOption } from './results.ts';
import type { Row } from './table.ts';

const { values } = parseOptions(import.meta.url, {
  parts: { type: 'string', default: 'size,hits,cpu' },
  nodes: { type: 'string', default: '1,3' },
  types: { type: 'string', default: 'hash,set' },
  elements: { type: 'string', default: '5,40' },
  pipelines: { type: 'string', default: '1,50' },
  caches: { type: 'string', default: '2,40' },
  'cache-bytes': { type: 'string', default: '256mb' },
  megabytes: { type: 'string', default: '20' },
  requests: { type: 'string', default: '100000' },
  ...reportOption,
});
const limitBytes = Number(values.megabytes) * 2 ** 20;
const value = Buffer.alloc(1000, 'x');
const batchSize = 100;
const zipfKeys = 50_000;
const zipfLimitBytes = 5 * 2 ** 20;
/**
 * The measured turns together replace the whole cache, so that they include its compactions.
 * Each writes at least this many rows, but in at most this many round trips.
 */
const rowsPerTurn = 30_000;
const maxRoundTrips = 1000;
const warmUpTurns = 2;
const measuredTurns = 5;

const numbers = (list: string): readonly number[] => list.split(',').map(Number);

async function infoField(client: Redis, field: string): Promise<number> {
  return Number(new RegExp(`^${field}:(\\d+)`, 'm').exec(await client.info('memory'))?.[1]);
}

function diskBytes({ dir }: RingNode): number {
  const sizes = readdirSync(dir, { recursive: true }).map(
    (name) => statSync(join(dir, String(name)), { throwIfNoEntry: false })?.size ?? 0,
  );
  return sizes.reduce((sum, size) => sum + size, 0);
}

async function setAll(client: Redis, keys: readonly string[]): Promise<void> {
  const replies = await client.pipeline(keys.map((key) => ['set', key, value])).exec();
  for (const [error] of replies ?? []) if (error !== null) throw error;
}

/** Returns the peak data size as a share of the limit, the disk use over time, and the write rate. */
async function overfill({ nodes }: RingProcess): Promise<readonly string[]> {
  const batches = Math.ceil((10 * limitBytes) / value.length / batchSize / nodes.length);
  const diskMegabytes: number[] = [];
  const startMs = performance.now();
  let peakBytes = 0;
  const fill = async (node: RingNode, index: number): Promise<void> => {
    for (let batch = 1; batch <= batches; batch += 1) {
      await setAll(
        node.client,
        Array.from({ length: batchSize }, (_, at) => `${index}:${batch}:${at}`),
      );
      peakBytes = Math.max(peakBytes, await infoField(node.client, 'used_memory_dataset'));
      if (index === 0 && batch % Math.floor(batches / 5) === 0)
        diskMegabytes.push(Math.round(diskBytes(node) / 2 ** 20));
    }
  };
  await Promise.all(nodes.map(fill));
  const rate = (batches * batchSize * nodes.length * 1000) / (performance.now() - startMs);
  return [(peakBytes / limitBytes).toFixed(3), diskMegabytes.join(', '), rate.toFixed(0)];
}

/** Reads keys and stores the missing ones. Returns the hit rate of the second half, in percent. */
async function hitRate(clients: readonly Redis[]): Promise<number> {
  const random = new SeededRandom(1);
  const nextRank = zipfianRanks(zipfKeys, () => random.below(2 ** 30) / 2 ** 30);
  const batches = Number(values.requests) / batchSize;
  let hits = 0;
  for (let batch = 0; batch < batches; batch += 1) {
    const client = clients[batch % clients.length] as Redis;
    const keys = Array.from({ length: batchSize }, () => `key:${nextRank()}`);
    const found = await client.mgetBuffer(keys);
    const missing = keys.filter((_, at) => found[at] === null);
    await setAll(client, missing);
    if (batch >= batches / 2) hits += batchSize - missing.length;
  }
  return (200 * hits) / (batches * batchSize);
}

async function redisHitRate(policy: string, keys: number): Promise<readonly number[]> {
  const server = await RealRedis.start('--maxmemory-policy', policy);
  const client = new Redis(server.port, '127.0.0.1');
  // Fill it with as many keys of the same size, and make that its limit.
  for (let from = 0; from < keys; from += batchSize)
    await setAll(
      client,
      Array.from({ length: Math.min(batchSize, keys - from) }, (_, at) => `key:${from + at}`),
    );
  await client.config('SET', 'maxmemory', await infoField(client, 'used_memory'));
  await client.flushall();
  const result = [await hitRate([client]), await client.dbsize()];
  client.disconnect();
  await server.remove();
  return result;
}

async function withRing<T>(
  nodes: number,
  maxmemory: number,
  policy: string,
  use: (ring: RingProcess) => Promise<T>,
): Promise<T> {
  const directives = ['--maxmemory', `${maxmemory}`, '--maxmemory-policy', policy];
  directives.push('--cache-bytes', values['cache-bytes']);
  const ring = await RingProcess.start({ nodes, directives });
  try {
    return await use(ring);
  } finally {
    await ring.remove();
  }
}

interface CollectionCache {
  readonly type: string;
  readonly elements: number;
  readonly megabytes: number;
  /** The number of commands in flight. */
  readonly pipeline: number;
}

/** Stores new collections in a ring. */
class CacheWriter {
  readonly #nodes: readonly RingNode[];
  readonly #cache: CollectionCache;
  readonly #contents: readonly string[];
  #written = 0;
  #capacity = 0;

  constructor({ nodes }: RingProcess, cache: CollectionCache) {
    this.#nodes = nodes;
    this.#cache = cache;
    const names = Array.from({ length: cache.elements }, (_, at) => `element${at}`);
    this.#contents =
      cache.type === 'hash' ? names.flatMap((name) => [name, 'x'.repeat(16)]) : names;
  }

  async fill(): Promise<void> {
    while ((await this.#size()) < this.#cache.megabytes * 2 ** 20) await this.#write(batchSize);
    this.#capacity = this.#written;
  }

  /** Stores as many collections again, which replaces the contents of a full cache. */
  async turnOver(): Promise<void> {
    for (const end = 2 * this.#written; this.#written < end;) await this.#write(batchSize);
  }

  async limitToCurrentSize(): Promise<void> {
    const limit = await this.#size();
    await Promise.all(this.#nodes.map(({ client }) => client.config('SET', 'maxmemory', limit)));
  }

  /** Returns the microseconds of CPU time per write, including the work that the servers defer. */
  async turn(): Promise<number> {
    const { elements, pipeline } = this.#cache;
    const pids = this.#nodes.map(({ pid }) => pid);
    const writes = Math.max(rowsPerTurn / elements, this.#capacity / measuredTurns);
    const trips = Math.min(Math.ceil(writes / pipeline), maxRoundTrips);
    const before = cpuMicros(pids);
    for (let trip = 0; trip < trips; trip += 1) await this.#write(pipeline);
    await waitUntilIdle(pids);
    return (cpuMicros(pids) - before) / trips / pipeline;
  }

  async #write(count: number): Promise<void> {
    const name = this.#cache.type === 'hash' ? 'hset' : 'sadd';
    const commands = Array.from({ length: count }, () => {
      this.#written += 1;
      return [name, `session:${this.#written}`, ...this.#contents];
    });
    const { client } = this.#nodes[0] as RingNode;
    for (const [error] of (await client.pipeline(commands).exec()) ?? [])
      if (error !== null) throw error;
  }

  async #size(): Promise<number> {
    const sizes = this.#nodes.map(({ client }) => infoField(client, 'used_memory_dataset'));
    return Math.max(...(await Promise.all(sizes)));
  }
}

/**
 * Returns the CPU time per write of a cache below its limit and of one at it. They take turns, because
 * the speed of the machine varies.
 */
async function cpuPerWrite(
  free: CacheWriter,
  full: CacheWriter,
): Promise<readonly [number, number]> {
  await Promise.all([free.fill(), full.fill()]);
  await full.limitToCurrentSize();
  await Promise.all([free.turnOver(), full.turnOver()]);
  for (let turn = 0; turn < warmUpTurns; turn += 1) await Promise.all([free.turn(), full.turn()]);
  let [below, at] = [0, 0];
  for (let turn = 0; turn < measuredTurns; turn += 1) {
    below += await free.turn();
    at += await full.turn();
  }
  return [below / measuredTurns, at / measuredTurns];
}

async function measureSize(nodes: number): Promise<readonly Row[]> {
  return [[`${nodes}`, ...(await withRing(nodes, limitBytes, 'allkeys-lru', overfill))]];
}

async function measureHits(nodes: number): Promise<readonly Row[]> {
  const rows: Row[] = [];
  for (const policy of ['allkeys-lru', 'allkeys-lfu']) {
    const [rate = 0, keys = 0] = await withRing(nodes, zipfLimitBytes, policy, async (ring) => [
      await hitRate(ring.nodes.map(({ client }) => client)),
      await ring.node(0).client.dbsize(),
    ]);
    const [redisRate = 0, redisKeys] = await redisHitRate(policy, keys);
    rows.push([nodes, policy, keys, rate.toFixed(1), redisKeys, redisRate.toFixed(1)].map(String));
  }
  return rows;
}

async function measureCpu(nodes: number): Promise<readonly Row[]> {
  const rows: Row[] = [];
  for (const type of values.types.split(','))
    for (const elements of numbers(values.elements))
      for (const megabytes of numbers(values.caches))
        for (const pipeline of numbers(values.pipelines)) {
          const cache = { type, elements, megabytes, pipeline };
          const withWriter = <T>(use: (writer: CacheWriter) => Promise<T>): Promise<T> =>
            withRing(nodes, 2 ** 40, 'allkeys-lru', (ring) => use(new CacheWriter(ring, cache)));
          const [below, at] = await withWriter((free) =>
            withWriter((full) => cpuPerWrite(free, full)),
          );
          const costs = [below.toFixed(0), at.toFixed(0), (at / below).toFixed(2)];
          rows.push([nodes, type, elements, megabytes, pipeline, ...costs].map(String));
        }
  return rows;
}

const parts = [
  {
    name: 'size',
    measure: measureSize,
    header: ['Nodes', 'Peak data / limit', 'Disk at each fifth (MB)', 'Writes/s'],
  },
  {
    name: 'hits',
    measure: measureHits,
    header: ['Nodes', 'Policy', 'Keys', 'Hit rate (%)', 'Keys in Redis', 'Redis (%)'],
  },
  {
    name: 'cpu',
    measure: measureCpu,
    header: ['Nodes', 'Type', 'Elements', 'MB', 'Pipeline', 'Below (µs)', 'At limit (µs)', 'Ratio'],
  },
];
for (const { name, measure, header } of parts) {
  if (!values.parts.split(',').includes(name)) continue;
  const table = new ResultTable(`eviction-${name}`, header);
  for (const nodes of numbers(values.nodes))
    for (const row of await measure(nodes)) table.add(...row);
  table.finish(values);
}
