/**
 * Measures eviction on one node and on three: how well a node keeps to `maxmemory` while ten times
 * that much is written, and the hit rate of a Zipf workload beside Redis with as many keys.
 *
 *   npm run bench:eviction -- [--megabytes n] [--requests n]
 */
import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { Redis } from 'ioredis';
import { SeededRandom } from '../spec/sim/seeded-random.ts';
import { type RingNode, RingProcess } from '../spec/support/ring-process.ts';
import { parseOptions } from '../spec/support/script-options.ts';
import { RealRedis } from '../spec/support/server-process.ts';
import { zipfianRanks } from './key-distributions.ts';
import { formatMarkdownTable, type Row } from './table.ts';

const { values } = parseOptions(import.meta.url, {
  megabytes: { type: 'string', default: '20' },
  requests: { type: 'string', default: '100000' },
});
const limitBytes = Number(values.megabytes) * 2 ** 20;
const value = Buffer.alloc(1000, 'x');
const batchSize = 100;
const zipfKeys = 50_000;
const zipfLimitBytes = 5 * 2 ** 20;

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
  const ring = await RingProcess.start({ nodes, directives });
  try {
    return await use(ring);
  } finally {
    await ring.remove();
  }
}

const sizes: Row[] = [['Nodes', 'Peak data / limit', 'Disk at each fifth (MB)', 'Writes/s']];
const rates: Row[] = [['Nodes', 'Policy', 'Keys', 'Hit rate (%)', 'Keys in Redis', 'Redis (%)']];
for (const nodes of [1, 3]) {
  sizes.push([`${nodes}`, ...(await withRing(nodes, limitBytes, 'allkeys-lru', overfill))]);
  for (const policy of ['allkeys-lru', 'allkeys-lfu']) {
    const [rate = 0, keys = 0] = await withRing(nodes, zipfLimitBytes, policy, async (ring) => [
      await hitRate(ring.nodes.map(({ client }) => client)),
      await ring.node(0).client.dbsize(),
    ]);
    const [redisRate = 0, redisKeys] = await redisHitRate(policy, keys);
    rates.push([
      `${nodes}`,
      policy,
      `${keys}`,
      rate.toFixed(1),
      `${redisKeys}`,
      redisRate.toFixed(1),
    ]);
  }
}
console.log([sizes, rates].map(formatMarkdownTable).join('\n'));
