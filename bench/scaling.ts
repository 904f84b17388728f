/**
 * Measures how the cost of bulk operations grows with their size:
 *
 *   npm run bench:scaling [-- --nodes 3] [--only pattern] [--runs 5] [--report]
 *
 * Each run measures an operation ten times in a row at one size, and once at ten times that size. A
 * single small one would cost no more than the variation of the nodes' idle load.
 * docs/reference/benchmarks.md explains the columns.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { RawClient, type RawReply } from '../spec/support/raw-client.ts';
import { RingProcess } from '../spec/support/ring-process.ts';
import { parseOptions } from '../spec/support/script-options.ts';
import { parsePositive } from './options.ts';
import { cpuMicros } from './processes.ts';
import { ResultTable, reportOption } from './results.ts';
import { type Request, type ScalingCase, scalingCases } from './scaling-cases.ts';

const { values } = parseOptions(import.meta.url, {
  nodes: { type: 'string', default: '3' },
  only: { type: 'string', default: '' },
  runs: { type: 'string', default: '5' },
  ...reportOption,
});
const runsPerCase = parsePositive('runs', values.runs);
const factor = 10;
const pipelineDepth = 200;
const probeIntervalMs = 10;
/** A node flushes its write buffer after a second without writes. This also leaves time for the flush. */
const flushDelayMs = 2200;
const samplePeriodMs = 200;
const idleSamples = 7;
/** The nodes count as quiet below this share of a core each. */
const quietShare = 0.1;
/** Owners confirm a tombstone within this time, and purge it after a grace period of 90 s. */
const confirmDelayMs = 9000;
const reapDelayMs = 105_000;

const ring = await RingProcess.start({ nodes: Number(values.nodes) });
const pids = ring.nodes.map(({ pid }) => pid);
const client = await RawClient.connect(ring.node(0).port);
const probes = await Promise.all(ring.nodes.map(({ port }) => RawClient.connect(port)));
let keysUsed = 0;
let idleShare = 0;
try {
  const header = ['Operation', 'Size', 'CPU (ms)', 'At ten times the size', 'Ratio', 'Wait (ms)'];
  const table = new ResultTable('scaling', header);
  for (const operation of scalingCases)
    if (new RegExp(values.only, 'i').test(operation.name))
      table.add(...(await compareSizes(operation)));
  table.finish(values);
} finally {
  for (const connection of [client, ...probes]) await connection.close();
  await ring.remove();
}

interface Cost {
  /** The CPU time of all nodes for one operation, without their idle load. */
  readonly cpuMs: number;
  /** The longest that a GET of another key took on any node. */
  readonly waitMs: number;
}

/**
 * Returns a table row with the means of all runs. A median would be arbitrary, because a run either
 * includes a full garbage collection or leaves it to a later one.
 */
async function compareSizes(operation: ScalingCase): Promise<string[]> {
  const { name, size, leavesTombstones } = operation;
  const runs = leavesTombstones ? 1 : runsPerCase;
  await warmUp(operation);
  idleShare = await measureIdleLoad();
  let smallMs = 0;
  let largeMs = 0;
  let waitMs = 0;
  for (let run = 0; run < runs; run += 1) {
    smallMs += (await measure(operation, size, factor)).cpuMs / runs;
    const large = await measure(operation, factor * size, 1);
    largeMs += large.cpuMs / runs;
    waitMs = Math.max(waitMs, large.waitMs);
  }
  const times = [smallMs, largeMs].map((ms) => ms.toFixed(0));
  return [name, String(size), ...times, (largeMs / smallMs).toFixed(1), waitMs.toFixed(0)];
}

/** Measures an empty ring, because the warm-up leaves tombstones that keep the reaper working. */
async function measureIdleLoad(): Promise<number> {
  await removeAllData();
  await settle();
  const loads: number[] = [];
  while (loads.length < idleSamples) loads.push(await measureLoad(1000));
  return loads.toSorted((a, b) => a - b)[Math.floor(idleSamples / 2)] ?? 0;
}

async function warmUp(operation: ScalingCase): Promise<void> {
  for (const size of [operation.size, factor * operation.size])
    for (const requests of await prepare(operation, size, 1)) await sendAll(requests);
}

async function removeAllData(): Promise<void> {
  await sendAll([['FLUSHALL']]);
  while ((await sumOfInfo('records')) > 0) await delay(samplePeriodMs);
}

/** Replaces all data by that of `count` operations, and returns the requests of each. */
async function prepare(
  operation: ScalingCase,
  size: number,
  count: number,
): Promise<(readonly Request[])[]> {
  await removeAllData();
  const operations: (readonly Request[])[] = [];
  for (let done = 0; done < count; done += 1) {
    if (done === 0 || !operation.isRepeatable) {
      keysUsed += 1;
      const requests = operation.prepare(`key${keysUsed}:`, size);
      for (let at = 0; at < requests.length; at += pipelineDepth)
        await sendAll(requests.slice(at, at + pipelineDepth));
    }
    operations.push(operation.run(`key${keysUsed}:`, size));
  }
  return operations;
}

async function measure(operation: ScalingCase, size: number, count: number): Promise<Cost> {
  const operations = await prepare(operation, size, count);
  await settle();
  let isRunning = true;
  let waitMs = 0;
  const probing = probes.map(async (probe) => {
    for (; isRunning; await delay(probeIntervalMs)) {
      const startMs = performance.now();
      requireSuccess(await probe.command('GET', 'other'));
      waitMs = Math.max(waitMs, performance.now() - startMs);
    }
  });
  let cpuMs = await measureWork(async () => {
    try {
      for (const requests of operations) {
        await sendAll(requests);
        // The next repetition would otherwise replace the data before its deferred work is done.
        if (operation.isRepeatable && !operation.isRead) await settle();
      }
    } finally {
      isRunning = false;
      await Promise.all(probing);
    }
    if (!operation.isRead) await settle();
  });
  if (operation.leavesTombstones) cpuMs += await measureReaping();
  return { cpuMs: cpuMs / count, waitMs };
}

/** Returns the CPU time spent on reaping all tombstones. Their grace period is not counted. */
async function measureReaping(): Promise<number> {
  let left = await sumOfInfo('tombstones');
  if (left === 0) return 0;
  let cpuMs = await measureWork(() => delay(confirmDelayMs));
  // The few tombstones of packed elements are never reaped in a ring without regions.
  for (const endMs = performance.now() + reapDelayMs; left > 0 && performance.now() < endMs;) {
    const periodCpuMs = await measureWork(() => delay(flushDelayMs));
    const before = left;
    left = await sumOfInfo('tombstones');
    if (left < before) cpuMs += periodCpuMs;
  }
  return cpuMs + (await measureWork(settle));
}

/** Returns the CPU time that all nodes use during `work`, without their idle load. */
async function measureWork(work: () => Promise<void>): Promise<number> {
  const before = cpuMicros(pids);
  const startMs = performance.now();
  await work();
  return (cpuMicros(pids) - before) / 1000 - idleShare * (performance.now() - startMs);
}

/** Returns the number of cores that all nodes use during the next period. */
async function measureLoad(periodMs: number): Promise<number> {
  const before = cpuMicros(pids);
  await delay(periodMs);
  return (cpuMicros(pids) - before) / 1000 / periodMs;
}

/** Waits for the work that earlier requests have left behind. */
async function settle(): Promise<void> {
  await delay(flushDelayMs - samplePeriodMs);
  let load = Number.POSITIVE_INFINITY;
  while (load > quietShare * pids.length) load = await measureLoad(samplePeriodMs);
}

async function sumOfInfo(field: string): Promise<number> {
  const counts = await Promise.all(ring.nodes.map((node) => node.info(field)));
  return counts.reduce((sum, count) => sum + Number(count), 0);
}

async function sendAll(requests: readonly Request[]): Promise<void> {
  const replies = await Promise.all(requests.map((request) => client.command(...request)));
  for (const reply of replies) requireSuccess(reply);
}

function requireSuccess(reply: RawReply): void {
  if (reply instanceof Error) throw reply;
}
