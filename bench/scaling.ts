/**
 * Measures how the cost of bulk operations grows with their size:
 *
 *   npm run bench:scaling [-- --nodes 3] [--only pattern] [--runs 3]
 *
 * Each operation runs once to warm up, and then several times at two sizes, one ten times the other. The
 * CPU time is the median for all nodes until the reply. The wait is the longest that a GET of another key took on any node.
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
/** Lets the work that the preparation has left behind finish. */
const settleMs = 500;

const ring = await RingProcess.start({ nodes: Number(values.nodes) });
const pids = ring.nodes.map(({ pid }) => pid);
const client = await RawClient.connect(ring.node(0).port);
const probes = await Promise.all(ring.nodes.map(({ port }) => RawClient.connect(port)));
let keysUsed = 0;
try {
  printRow(['operation', 'size', 'CPU ms', 'at 10x', 'ratio', 'wait ms']);
  for (const operation of scalingCases) {
    const { name, size } = operation;
    if (!new RegExp(values.only, 'i').test(name)) continue;
    await measure(operation, size);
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
  const preparation = prepare(key, size);
  for (let at = 0; at < preparation.length; at += pipelineDepth)
    await sendAll(preparation.slice(at, at + pipelineDepth));
  await delay(settleMs);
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
  const running = sendAll(requests)
    .then(() => (cpuMicros(pids) - before) / 1000)
    .finally(() => {
      isRunning = false;
    });
  const [cpuMs] = await Promise.all([running, ...probing]);
  return { cpuMs, waitMs };
}

async function sendAll(requests: readonly Request[]): Promise<void> {
  const replies = await Promise.all(requests.map((request) => client.command(...request)));
  for (const reply of replies) requireSuccess(reply);
}

function requireSuccess(reply: RawReply): void {
  if (reply instanceof Error) throw reply;
}
