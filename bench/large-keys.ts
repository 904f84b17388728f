/**
 * Measures work on one large key, and how long the clients of other keys wait meanwhile:
 *
 *   npm run bench:large-keys -- [--parts load,removals,bits] [--members n]
 *
 * `load` restores a sorted set from a Redis dump, `removals` trims large keys and removes a consumer
 * group, and `bits` compares the CPU time of SETBIT in a 100 MB bitmap and in a short one.
 */

import { copyFileSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { Redis } from 'ioredis';
import { RingProcess } from '../spec/support/ring-process.ts';
import { parseOptions } from '../spec/support/script-options.ts';
import { createTempDirectory, RealRedis } from '../spec/support/server-process.ts';
import { parsePositive } from './options.ts';
import { cpuMicros, waitUntilIdle } from './processes.ts';
import { formatNumber, median, printRow } from './table.ts';

const { values } = parseOptions(import.meta.url, {
  parts: { type: 'string', default: 'load,removals,bits' },
  members: { type: 'string', default: '1500000' },
});
const members = parsePositive('members', values.members);
const removedElements = 100_000;
const batchSize = 1000;
const probeIntervalMs = 10;
const bitmapBytes = 100_000_000;
const bitsPerRound = 5000;
const rounds = 5;

type Command = readonly [name: string, ...args: (string | number)[]];

const pidsOf = ({ nodes }: RingProcess): number[] => nodes.map(({ pid }) => pid);
const batchFrom = (first: number): number[] =>
  Array.from({ length: batchSize }, (_, at) => first + at);

/** Sends the commands for each batch of the numbers below `count`, a batch at a time. */
async function sendBatches(
  client: Redis,
  count: number,
  commandsFor: (numbers: readonly number[]) => readonly Command[],
): Promise<void> {
  for (let first = 0; first < count; first += batchSize)
    await Promise.all(
      commandsFor(batchFrom(first)).map(([name, ...args]) => client.call(name, ...args)),
    );
}

function fillSortedSet(client: Redis, count: number): Promise<void> {
  return sendBatches(client, count, (numbers) => [
    ['ZADD', 'board', ...numbers.flatMap((n) => [(n * 7919) % count, `member:${n}`])],
  ]);
}

/** Prints the duration of a command, and the longest GET or SET of another key on any node. */
async function probe(ring: RingProcess, [name, ...args]: Command): Promise<void> {
  await waitUntilIdle(pidsOf(ring));
  let isRunning = true;
  let waitMs = 0;
  let errors = 0;
  const probing = ring.nodes.map(async (node) => {
    const client = node.connect();
    await client.ping();
    for (let at = 0; isRunning; at += 1) {
      const startMs = performance.now();
      const key = `other:${at % 101}`;
      await (at % 2 === 0 ? client.set(key, at) : client.get(key)).catch(() => {
        errors += 1;
      });
      waitMs = Math.max(waitMs, performance.now() - startMs);
      await delay(probeIntervalMs);
    }
    client.disconnect();
  });
  const startMs = performance.now();
  try {
    await ring.node(0).client.call(name, ...args);
  } finally {
    isRunning = false;
  }
  const seconds = formatNumber((performance.now() - startMs) / 1000, 1);
  await Promise.all(probing);
  printRow([name, seconds, formatNumber(waitMs, 0), String(errors)]);
}

function peakResidentMb(pid: number): number {
  const status = readFileSync(`/proc/${pid}/status`, 'latin1');
  return Math.round(Number(/VmHWM:\s*(\d+)/.exec(status)?.[1]) / 1024);
}

async function load(ring: RingProcess): Promise<void> {
  const dir = createTempDirectory();
  const server = await RealRedis.start('--dir', dir);
  const source = new Redis(server.port, '127.0.0.1');
  await fillSortedSet(source, members);
  await source.save();
  source.disconnect();
  await server.remove();
  copyFileSync(join(dir, 'dump.rdb'), join(ring.node(0).dir, 'dump.rdb'));
  printRow(['command', 'seconds', 'wait ms', 'errors']);
  await probe(ring, ['DYN.LOAD']);
  const loaded = await ring.node(1).client.zcard('board');
  console.log(
    `${loaded} members; peak resident MB: ${pidsOf(ring).map(peakResidentMb).join(', ')}`,
  );
}

async function removals(ring: RingProcess): Promise<void> {
  const { client } = ring.node(0);
  const half = removedElements / 2;
  await fillSortedSet(client, removedElements);
  await sendBatches(client, removedElements, (numbers) => [['RPUSH', 'list', ...numbers]]);
  await client.xgroup('CREATE', 'stream', 'g', 0, 'MKSTREAM');
  await sendBatches(client, removedElements, (numbers) => [
    ...numbers.map((n): Command => ['XADD', 'stream', '*', 'n', n]),
    ['XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', 'stream', '>'],
  ]);
  printRow(['command', 'seconds', 'wait ms', 'errors']);
  await probe(ring, ['XGROUP', 'DESTROY', 'stream', 'g']);
  await probe(ring, ['XTRIM', 'stream', 'MAXLEN', half]);
  await probe(ring, ['LTRIM', 'list', half, -1]);
  await probe(ring, ['ZREMRANGEBYRANK', 'board', 0, half - 1]);
}

/** Returns the CPU time of all nodes for one SETBIT, in microseconds. */
async function measureBits(ring: RingProcess, key: string, bytes: number): Promise<number> {
  const before = cpuMicros(pidsOf(ring));
  for (let at = 0; at < bitsPerRound; at += 1)
    await ring.node(0).client.setbit(key, Math.floor(Math.random() * 8 * bytes), at % 2);
  await waitUntilIdle(pidsOf(ring));
  return (cpuMicros(pidsOf(ring)) - before) / bitsPerRound;
}

async function bits(ring: RingProcess): Promise<void> {
  const part = Buffer.alloc(1_000_000, 0x55);
  for (let at = 0; at < bitmapBytes; at += part.length)
    await ring.node(0).client.setrange('large', at, part);
  await waitUntilIdle(pidsOf(ring));
  const ratios: number[] = [];
  for (let round = 0; round < rounds; round += 1) {
    const short = await measureBits(ring, 'short', 100);
    ratios.push((await measureBits(ring, 'large', bitmapBytes)) / short);
  }
  const ratio = formatNumber(median(ratios), 1);
  console.log(`SETBIT in 100 MB, ${ring.nodes.length} node(s): ${ratio} times that in 100 bytes`);
}

const parts = new Map([
  ['load', { measure: load, sizes: [3] }],
  ['removals', { measure: removals, sizes: [3] }],
  ['bits', { measure: bits, sizes: [1, 3] }],
]);
for (const name of values.parts.split(',')) {
  const part = parts.get(name);
  if (part === undefined) throw new Error(`--parts takes load, removals and bits, got ${name}`);
  for (const nodes of part.sizes) {
    const ring = await RingProcess.start({ nodes });
    try {
      await part.measure(ring);
    } finally {
      await ring.remove();
    }
  }
}
