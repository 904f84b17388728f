/**
 * Measures how the cost of bulk operations grows with their size:
 *
 *   npm run bench:scaling [-- --nodes 3] [--only pattern] [--runs 3]
 *
 * Each operation runs once to warm up, and then several times at two sizes, one ten times the other. The
 * CPU time is the median for all nodes, including deferred work and excluding their idle load. The wait is the longest that a GET of another key took on any node.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { RawClient, type RawReply } from '../spec/support/raw-client.ts';
import { RingProcess } from '../spec/support/ring-process.ts';
import { parseOptions } from '../spec/support/script-options.ts';
import { cpuMicros } from './processes.ts';
import { type Request, type ScalingCase, scalingCases } from './scaling-cases.ts';
import { printRow } from './table.ts';

const { values } = parseOptions(import.meta.url, {
  nodes: { type: 'string', default: '3' },
  only: { type: 'string', default: '' },
  runs: { type: 'string', default: '3' },
});
const pipelineDepth = 200;
const probeIntervalMs = 10;
/** A node flushes its write buffer after a second without writes. */
const flushDelayMs = 1200;
const samplePeriodMs = 200;
/** The nodes count as quiet below this share of a core each. */
const quietShare = 0.1;
const maxSettleMs = 10_000;

const ring = await RingProcess.start({ nodes: Number(values.nodes) });
const pids = ring.nodes.map(({ pid }) => pid);
const client = await RawClient.connect(ring.node(0).port);
const probes = await Promise.all(ring.nodes.map(({ port }) => RawClient.connect(port)));
let keysUsed = 0;
let idleShare = 0;
try {
  printRow(['operation', 'size', 'CPU ms', 'at 10x', 'ratio', 'wait ms']);
  for (const operation of scalingCases) {
    const { name, size } = operation;
    if (!new RegExp(values.only, 'i').test(name)) continue;
    await measure(operation, size);
    idleShare = Math.min(await measureLoad(1000), await measureLoad(1000));
    const small = await measureRepeatedly(operation, size);
    const large = await measureRepeatedly(operation, 10 * size);
    const ratio = (large.cpuMs / small.cpuMs).toFixed(1);
    const [smallMs, largeMs] = [small.cpuMs.toFixed(0), large.cpuMs.toFixed(0)];
    printRow([name, String(size), smallMs, largeMs, ratio, large.waitMs.toFixed(0)]);
  }
} finally {
  for (const connection of [client, ...probes]) await connection.close();
  await ring.remove();
}

interface Cost {
  readonly cpuMs: number;
  readonly waitMs: number;
}

async function measureRepeatedly(operation: ScalingCase, size: number): Promise<Cost> {
  const costs: Cost[] = [];
  while (costs.length < Number(values.runs)) costs.push(await measure(operation, size));
  const times = costs.map(({ cpuMs }) => cpuMs).sort((a, b) => a - b);
  return {
    cpuMs: times[Math.floor(times.length / 2)] ?? 0,
    waitMs: Math.max(...costs.map(({ waitMs }) => waitMs)),
  };
}

async function measure({ prepare, run }: ScalingCase, size: number): Promise<Cost> {
  keysUsed += 1;
  const key = `key${keysUsed}:`;
  await sendAll([['FLUSHALL']]);
  const preparation = prepare(key, size);
  for (let at = 0; at < preparation.length; at += pipelineDepth)
    await sendAll(preparation.slice(at, at + pipelineDepth));
  await settle();
  const requests = run(key, size);
  let isRunning = true;
  let waitMs = 0;
  const probing = probes.map(async (probe) => {
    for (; isRunning; await delay(probeIntervalMs)) {
      const startMs = performance.now();
      requireSuccess(await probe.command('GET', 'other'));
      waitMs = Math.max(waitMs, performance.now() - startMs);
    }
  });
  const before = cpuMicros(pids);
  const startMs = performance.now();
  const running = sendAll(requests).finally(() => {
    isRunning = false;
  });
  await Promise.all([running, ...probing]);
  await settle();
  const idleMs = idleShare * (performance.now() - startMs);
  return { cpuMs: (cpuMicros(pids) - before) / 1000 - idleMs, waitMs };
}

/** Returns the number of cores that all nodes use during the next period. */
async function measureLoad(periodMs: number): Promise<number> {
  const before = cpuMicros(pids);
  await delay(periodMs);
  return (cpuMicros(pids) - before) / 1000 / periodMs;
}

/** Waits for the work that earlier requests have left behind. */
async function settle(): Promise<void> {
  const endMs = performance.now() + maxSettleMs;
  await delay(flushDelayMs - samplePeriodMs);
  while ((await measureLoad(samplePeriodMs)) > quietShare * pids.length)
    if (performance.now() > endMs) return;
}

async function sendAll(requests: readonly Request[]): Promise<void> {
  const replies = await Promise.all(requests.map((request) => client.command(...request)));
  for (const reply of replies) requireSuccess(reply);
}

function requireSuccess(reply: RawReply): void {
  if (reply instanceof Error) throw reply;
}
