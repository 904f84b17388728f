/**
 * Measures what a link costs two regions of three local nodes that are 80 ms apart: the latency of
 * commands, the delay until the other region shows a write, the CPU time of a job, and the time to fill.
 *
 *   npm run bench:regions -- [--parts latency,jobs,fill] [--turns n] [--seconds n] [--rate n] [--keys n]
 *                           [--report]
 */

import { copyFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { Redis } from 'ioredis';
import { fillSource } from '../spec/support/import-source.ts';
import { RequestStream } from '../spec/support/open-loop-load.ts';
import { RegionProcesses } from '../spec/support/region-processes.ts';
import { RingProcess } from '../spec/support/ring-process.ts';
import { parseOptions } from '../spec/support/script-options.ts';
import { createTempDirectory, RealRedis } from '../spec/support/server-process.ts';
import { type JobQueue, openBullMq } from './job-queues.ts';
import { parsePositive } from './options.ts';
import { cpuMicros, waitUntilIdle } from './processes.ts';
import { ResultTable, reportOption } from './results.ts';
import { formatNumber, median } from './table.ts';

const { values } = parseOptions(import.meta.url, {
  parts: { type: 'string', default: 'latency,jobs,fill' },
  seconds: { type: 'string', default: '2' },
  rate: { type: 'string', default: '500' },
  keys: { type: 'string', default: '100000' },
  turns: { type: 'string', default: '36' },
  ...reportOption,
});
const seconds = parsePositive('seconds', values.seconds);
const rate = parsePositive('rate', values.rate);
const keys = parsePositive('keys', values.keys);
const turns = parsePositive('turns', values.turns);
const rounds = 7;
const trickleRate = 12;
const jobsPerNode = 400;
const warmUpJobsPerNode = 1500;
const settleMs = 1200;
const backlogLifetimeMs = 20_000;
const warmUpCommands = 120_000;
const syncTimeoutMs = 600_000;

const up = { delayMs: 40 };
const links = {
  Up: up,
  Slow: { delayMs: 500, bytesPerSecond: 20_000 },
  Cut: { isCut: true },
};
const script = "return redis.call('SET', KEYS[1], redis.call('GET', KEYS[1]) and 2 or 1)";
const commands: Record<string, (client: Redis, key: number) => Promise<unknown>> = {
  GET: (client, key) => client.get(`s${key}`),
  SET: (client, key) => client.set(`s${key}`, 'v'.repeat(50)),
  HSET: (client, key) => client.hset(`h${key}`, 'field', key),
  INCR: (client, key) => client.incr(`n${key}`),
  EVAL: (client, key) => client.eval(script, 1, `e${key}`),
};
const senders = Object.values(commands);

const pidsOf = (...rings: readonly RingProcess[]): number[] =>
  rings.flatMap(({ nodes }) => nodes.map(({ pid }) => pid));
const quantile = (samples: readonly number[], share: number): number =>
  samples.toSorted((a, b) => a - b)[Math.floor(share * samples.length)] ?? Number.NaN;

function send(ring: RingProcess, index: number): Promise<unknown> | undefined {
  return senders[index % senders.length]?.(ring.node(index % 3).client, (index * 7919) % 10_007);
}

/**
 * Sends few commands at a time, as the measurement does. Large batches would leave its code to be
 * compiled later, and on two cores the compiler's threads then determine the p99.
 */
async function warmUp(ring: RingProcess): Promise<void> {
  for (let first = 0; first < warmUpCommands; first += 2)
    await Promise.all([send(ring, first), send(ring, first + 1)]);
}

/** Returns the p99 of each command under an open-loop load. */
async function measureP99(ring: RingProcess): Promise<readonly number[]> {
  const samples = senders.map((): number[] => []);
  const stream = new RequestStream(rate, async (index) => {
    const startMs = performance.now();
    await send(ring, index);
    samples[index % senders.length]?.push(performance.now() - startMs);
  });
  await delay(1000 * seconds);
  await stream.stop();
  return samples.map((times) => quantile(times, 0.99));
}

async function measureVisibility(from: RingProcess, to: RingProcess): Promise<void> {
  const delays: number[] = [];
  for (let at = 0; at < 200; at += 1) {
    await from.node(at % 3).client.set(`visible${at}`, 1);
    const startMs = performance.now();
    const isAbsent = async () => (await to.node(at % 3).client.get(`visible${at}`)) === null;
    while (await isAbsent())
      if (performance.now() - startMs > 10_000) throw new Error('no arrival');
    delays.push(performance.now() - startMs);
  }
  const delaysMs = [0.5, 0.99].map((share) => formatNumber(quantile(delays, share), 0));
  const table = new ResultTable('regions-visibility', ['p50 (ms)', 'p99 (ms)']);
  table.add(...delaysMs);
  table.finish(values);
}

/**
 * Takes turns between the rings in short periods, so that a noisy moment affects them alike. Each state of
 * the link is measured in one piece, so that the repair after it does not disturb another.
 */
async function latency(regions: RegionProcesses, unlinked: RingProcess): Promise<void> {
  const [first, second] = regions.rings as [RingProcess, RingProcess];
  const rings = [unlinked, first, second];
  await Promise.all(rings.map(warmUp));
  await regions.sync(syncTimeoutMs);
  await waitUntilIdle(pidsOf(...rings));
  await measureVisibility(first, second);
  // A node flushes its write buffer after a second without writes, which would disturb the next ring's turn.
  const trickle = new RequestStream(trickleRate, async (index) =>
    rings[index % rings.length]?.node(0).client.set('trickle', index),
  );
  const table = new ResultTable('regions-latency', ['Link', 'Ring', ...Object.keys(commands)]);
  for (const [state, link] of Object.entries(links)) {
    regions.set(link);
    const results = new Map(rings.map((ring) => [ring, [] as (readonly number[])[]]));
    for (let turn = 0; turn < turns; turn += 1) {
      // Each ring follows each other one equally often.
      for (const ring of turn % 2 === 0 ? rings : [unlinked, second, first])
        results.get(ring)?.push(await measureP99(ring));
    }
    for (const [at, runs] of [...results.values()].entries()) {
      const p99Of = (command: number) => median(runs.map((run) => run[command] ?? 0));
      const p99s = senders.map((_, command) => formatNumber(p99Of(command), 1));
      table.add(state, at === 0 ? 'Unlinked' : `Region ${at}`, ...p99s);
    }
  }
  await trickle.stop();
  table.finish(values);
}

/** Returns the CPU time of each ring for one job, including the work that it leaves behind. */
async function measureJobs(queue: JobQueue, rings: readonly RingProcess[]): Promise<number[]> {
  const before = rings.map((ring) => cpuMicros(pidsOf(ring)));
  await queue.run(jobsPerNode);
  await delay(settleMs);
  return rings.map((ring, at) => (cpuMicros(pidsOf(ring)) - (before[at] ?? 0)) / (3 * jobsPerNode));
}

/** Alternates between the rings, so that a noisy moment affects both. */
async function jobs(regions: RegionProcesses, unlinked: RingProcess): Promise<void> {
  const open = async ({ nodes }: RingProcess): Promise<JobQueue> => {
    const queue = await openBullMq(nodes.map(({ host, port }) => ({ host, port })));
    await queue.run(warmUpJobsPerNode);
    return queue;
  };
  const [plain, linked] = [await open(unlinked), await open(regions.rings[0] as RingProcess)];
  await waitUntilIdle(pidsOf(unlinked, ...regions.rings));
  const results: (readonly number[])[] = [];
  for (let round = 0; round < rounds; round += 1)
    results.push([
      ...(await measureJobs(plain, [unlinked])),
      ...(await measureJobs(linked, regions.rings)),
    ]);
  await Promise.all([plain.close(), linked.close()]);
  const table = new ResultTable('regions-jobs', ['BullMQ job', 'CPU (µs)', 'Ratio']);
  for (const [at, name] of ['Unlinked ring', 'Own region', 'Other region'].entries()) {
    const micros = median(results.map((run) => run[at] ?? 0));
    const ratio = median(results.map((run) => (run[at] ?? 0) / (run[0] ?? 0)));
    table.add(name, formatNumber(micros, 0), formatNumber(ratio, 2));
  }
  table.finish(values);
}

/** Returns the path of a dump with keys of all types. */
async function createDump(): Promise<string> {
  const dir = createTempDirectory();
  const server = await RealRedis.start('--dir', dir);
  const source = new Redis(server.port, '127.0.0.1');
  await fillSource(source, keys);
  await source.save();
  source.disconnect();
  await server.remove();
  return join(dir, 'dump.rdb');
}

async function measureSeconds(work: () => Promise<unknown>): Promise<string> {
  const startMs = performance.now();
  await work();
  return formatNumber((performance.now() - startMs) / 1000, 1);
}

/** The second region is either created after the import, or down during it. */
async function fill(): Promise<void> {
  const dump = await createDump();
  const table = new ResultTable('regions-fill', [
    'Second region',
    'Import (s)',
    'Start and catch-up (s)',
  ]);
  for (const isReturning of [false, true]) {
    const regions = new RegionProcesses();
    regions.set(up);
    try {
      const first = (await regions.add({ nodes: 3 })).node(0);
      const absent = isReturning ? await regions.add({ nodes: 3 }) : undefined;
      await absent?.killAll('SIGKILL');
      copyFileSync(dump, join(first.dir, 'dump.rdb'));
      const importSeconds = await measureSeconds(() => first.client.call('DYN.LOAD'));
      if (absent === undefined) {
        table.add('New', importSeconds, await measureSeconds(() => regions.add({ nodes: 3 })));
        continue;
      }
      // The backlog expires meanwhile, so that only a repair can deliver the keys.
      await delay(backlogLifetimeMs);
      const repairSeconds = await measureSeconds(async () => {
        await absent.restartAllWithoutSeeds();
        await regions.sync(syncTimeoutMs);
      });
      table.add('Returning', importSeconds, repairSeconds);
    } finally {
      await regions.remove();
    }
  }
  table.finish(values);
}

/** Gives `measure` two linked regions and an unlinked ring. */
async function compare(measure: typeof latency): Promise<void> {
  const regions = new RegionProcesses();
  regions.set(up);
  const unlinked = await RingProcess.start({ nodes: 3 });
  try {
    await regions.add({ nodes: 3 });
    await regions.add({ nodes: 3 });
    await measure(regions, unlinked);
  } finally {
    await Promise.all([regions.remove(), unlinked.remove()]);
  }
}

const parts = new Map([
  ['latency', () => compare(latency)],
  ['jobs', () => compare(jobs)],
  ['fill', fill],
]);
for (const name of values.parts.split(',')) {
  const part = parts.get(name);
  if (part === undefined) throw new Error(`--parts takes latency, jobs and fill, got ${name}`);
  await part();
}
