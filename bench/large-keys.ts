/**
 * Measures work on one large key, and how long the clients of other keys wait meanwhile:
 *
 *   npm run bench:large-keys -- [--parts load,removals,copies,strings,bits] [--members n] [--report]
 *
 *   load       restores a sorted set from a Redis dump
 *   removals   trims large keys and removes a consumer group
 *   copies     creates a sorted set or list from another large key
 *   strings    writes, reads and edits a 100 MB string
 *   bits       compares the CPU time of SETBIT in a 100 MB bitmap and in a short one
 */

import { randomBytes } from 'node:crypto';
import { copyFileSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { Redis } from 'ioredis';
import { RingProcess } from '../spec/support/ring-process.ts';
import { parseOptions } from '../spec/support/script-options.ts';
import { createTempDirectory, RealRedis } from '../spec/support/server-process.ts';
import { parsePositive } from './options.ts';
import { cpuMicros, waitUntilIdle } from './processes.ts';
import { ResultTable, reportOption } from './results.ts';
import { formatNumber, median } from './table.ts';

const { values } = parseOptions(import.meta.url, {
  parts: { type: 'string', default: 'load,removals,copies,strings,bits' },
  members: { type: 'string', default: '1500000' },
  ...reportOption,
});
const members = parsePositive('members', values.members);
const removedElements = 100_000;
const copiedElements = 1_000_000;
const batchSize = 1000;
const probeIntervalMs = 10;
const bitmapBytes = 100_000_000;
const bitsPerRound = 5000;
const rounds = 5;

type Command = readonly [name: string, ...args: (string | number | Buffer)[]];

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

const waitHeader = ['Command', 'Seconds', 'Wait (ms)', 'Errors', 'Peak RSS (MB)'];

/**
 * Returns the cells of `waitHeader` after the first: the duration of a command, the longest GET or SET of
 * another key on any node, how many of those failed, and the largest resident set so far.
 */
async function probe(ring: RingProcess, [name, ...args]: Command): Promise<readonly string[]> {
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
    await ring.node(0).client.callBuffer(name, ...args);
  } finally {
    isRunning = false;
  }
  const seconds = formatNumber((performance.now() - startMs) / 1000, 1);
  await Promise.all(probing);
  const peakMb = Math.max(...pidsOf(ring).map(peakResidentMb));
  return [seconds, ...[waitMs, errors, peakMb].map((value) => formatNumber(value, 0))];
}

function peakResidentMb(pid: number): number {
  const status = readFileSync(`/proc/${pid}/status`, 'latin1');
  return Math.round(Number(/VmHWM:\s*(\d+)/.exec(status)?.[1]) / 1024);
}

/** Puts a dump with one sorted set into the directory of the first node. */
async function placeDump(ring: RingProcess, count: number): Promise<void> {
  const dir = createTempDirectory();
  const server = await RealRedis.start('--dir', dir);
  const source = new Redis(server.port, '127.0.0.1');
  await fillSortedSet(source, count);
  await source.save();
  source.disconnect();
  await server.remove();
  copyFileSync(join(dir, 'dump.rdb'), join(ring.node(0).dir, 'dump.rdb'));
}

async function load(ring: RingProcess, table: ResultTable): Promise<void> {
  await placeDump(ring, members);
  table.add(
    `\`DYN.LOAD\` of ${members.toLocaleString('en')} members`,
    ...(await probe(ring, ['DYN.LOAD'])),
  );
  const loaded = await ring.node(1).client.zcard('board');
  if (loaded !== members) throw new Error(`only ${loaded} of ${members} members were loaded`);
}

async function removals(ring: RingProcess, table: ResultTable): Promise<void> {
  const { client } = ring.node(0);
  const half = removedElements / 2;
  await fillSortedSet(client, removedElements);
  await sendBatches(client, removedElements, (numbers) => [['RPUSH', 'list', ...numbers]]);
  await client.xgroup('CREATE', 'stream', 'g', 0, 'MKSTREAM');
  await sendBatches(client, removedElements, (numbers) => [
    ...numbers.map((n): Command => ['XADD', 'stream', '*', 'n', n]),
    ['XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', 'stream', '>'],
  ]);
  await probeEach(ring, table, {
    '`XGROUP DESTROY` with 100,000 pending entries': ['XGROUP', 'DESTROY', 'stream', 'g'],
    '`XTRIM` of half of 100,000': ['XTRIM', 'stream', 'MAXLEN', half],
    '`LTRIM` of half of 100,000': ['LTRIM', 'list', half, -1],
    '`ZREMRANGEBYRANK` of half of 100,000': ['ZREMRANGEBYRANK', 'board', 0, half - 1],
  });
}

async function probeEach(
  ring: RingProcess,
  table: ResultTable,
  commands: Readonly<Record<string, Command>>,
): Promise<void> {
  for (const [title, command] of Object.entries(commands))
    table.add(title, ...(await probe(ring, command)));
}

async function copies(ring: RingProcess, table: ResultTable): Promise<void> {
  await placeDump(ring, copiedElements);
  await ring.node(0).client.call('DYN.LOAD');
  await probeEach(ring, table, {
    '`RENAME` of a million members': ['RENAME', 'board', '{board}1'],
    '`ZUNIONSTORE` of it with itself': ['ZUNIONSTORE', '{board}2', 2, '{board}1', '{board}1'],
    '`RESTORE` of a million': ['RESTORE', '{board}3', 0, await dumpSortedSet()],
    '`SORT ... STORE` of a million': ['SORT', '{board}1', 'ALPHA', 'STORE', '{board}4'],
  });
}

async function dumpSortedSet(): Promise<Buffer> {
  const server = await RealRedis.start();
  const source = new Redis(server.port, '127.0.0.1');
  await fillSortedSet(source, copiedElements);
  const payload = await source.dumpBuffer('board');
  source.disconnect();
  await server.remove();
  return payload;
}

function strings(ring: RingProcess, table: ResultTable): Promise<void> {
  return probeEach(ring, table, {
    '`SET` of 100 MB': ['SET', 'large', randomBytes(bitmapBytes)],
    '`GET` of that value': ['GET', 'large'],
    'The first `APPEND` to it': ['APPEND', 'large', 'x'],
    'The second `APPEND`': ['APPEND', 'large', 'x'],
  });
}

/** Returns the CPU time of all nodes for one SETBIT, in microseconds. */
async function measureBits(ring: RingProcess, key: string, bytes: number): Promise<number> {
  const before = cpuMicros(pidsOf(ring));
  for (let at = 0; at < bitsPerRound; at += 1)
    await ring.node(0).client.setbit(key, Math.floor(Math.random() * 8 * bytes), at % 2);
  await waitUntilIdle(pidsOf(ring));
  return (cpuMicros(pidsOf(ring)) - before) / bitsPerRound;
}

async function bits(ring: RingProcess, table: ResultTable): Promise<void> {
  const part = Buffer.alloc(1_000_000, 0x55);
  for (let at = 0; at < bitmapBytes; at += part.length)
    await ring.node(0).client.setrange('large', at, part);
  await waitUntilIdle(pidsOf(ring));
  const ratios: number[] = [];
  for (let round = 0; round < rounds; round += 1) {
    const short = await measureBits(ring, 'short', 100);
    ratios.push((await measureBits(ring, 'large', bitmapBytes)) / short);
  }
  table.add(ring.nodes.length, formatNumber(median(ratios), 1));
}

const parts = new Map([
  ['load', { measure: load, sizes: [3], header: waitHeader }],
  ['removals', { measure: removals, sizes: [3], header: waitHeader }],
  ['copies', { measure: copies, sizes: [3], header: waitHeader }],
  ['strings', { measure: strings, sizes: [3], header: waitHeader }],
  ['bits', { measure: bits, sizes: [1, 3], header: ['Nodes', 'CPU in 100 MB / in 100 bytes'] }],
]);
for (const name of values.parts.split(',')) {
  const part = parts.get(name);
  if (part === undefined)
    throw new Error(`--parts takes ${[...parts.keys()].join(', ')}; got ${name}`);
  const table = new ResultTable(`large-keys-${name}`, part.header);
  for (const nodes of part.sizes) {
    const ring = await RingProcess.start({ nodes });
    try {
      await part.measure(ring, table);
    } finally {
      await ring.remove();
    }
  }
  table.finish(values);
}
