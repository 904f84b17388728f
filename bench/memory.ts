/**
 * Compares the peak anonymous memory of a node with the sizing formula of the manual, under workloads
 * whose data exceeds its cache:
 *
 *   npm run bench:memory -- [--only pattern] [--report]
 */

import { randomBytes } from 'node:crypto';
import { RingProcess } from '../spec/support/ring-process.ts';
import { parseOptions } from '../spec/support/script-options.ts';
import { readMemoryMb } from '../spec/trials/resource-usage.ts';
import { runConcurrently } from '../spec/trials/trial.ts';
import { ResultTable, reportOption } from './results.ts';

const { values } = parseOptions(import.meta.url, {
  only: { type: 'string', default: '' },
  ...reportOption,
});
const baseMb = 192;
const samplePeriodMs = 100;
const requestsInFlight = 200;
const noise = randomBytes(2 ** 20);

interface Workload {
  readonly name: string;
  readonly requests: number;
  commandAt(index: number): readonly [string, ...(string | number | Buffer)[]];
}

function valueAt(index: number, bytes: number): Buffer {
  const start = (index * 7919) % (noise.length - bytes);
  return noise.subarray(start, start + bytes);
}

const workloads: readonly Workload[] = [
  {
    name: '400,000 strings of 1 KB, each written twice',
    requests: 800_000,
    commandAt: (index) => ['SET', `key:${(index * 7919) % 400_000}`, valueAt(index, 1000)],
  },
  {
    name: '250,000 hashes of three fields',
    requests: 750_000,
    commandAt: (index) => [
      'HSET',
      `key:${(index * 7919) % 250_000}`,
      `field${Math.floor(index / 250_000)}`,
      valueAt(index, 50),
    ],
  },
  {
    name: '300 streams that grow to 600 MB in all',
    requests: 60_000,
    commandAt: (index) => ['XADD', `key:${index % 300}`, '*', 'text', valueAt(index, 10_000)],
  },
];

async function measurePeakMb(workload: Workload, nodes: number, cacheMb: number): Promise<number> {
  const ring = await RingProcess.start({ nodes, directives: ['--cache-bytes', `${cacheMb}mb`] });
  let peakMb = 0;
  const timer = setInterval(() => {
    peakMb = Math.max(peakMb, ...ring.nodes.map(({ pid }) => readMemoryMb(pid)));
  }, samplePeriodMs);
  try {
    await runConcurrently(workload.requests, requestsInFlight, async (index, worker) => {
      await ring.node(worker % nodes).client.call(...workload.commandAt(index));
    });
    return peakMb;
  } finally {
    clearInterval(timer);
    await ring.remove();
  }
}

const table = new ResultTable('memory', [
  'Workload',
  '`cache-bytes` (MB)',
  'Formula (MB)',
  'One node (MB)',
  'A member of three (MB)',
]);
for (const workload of workloads.filter(({ name }) => new RegExp(values.only).test(name))) {
  for (const cacheMb of [64, 256]) {
    const peaks: string[] = [];
    for (const nodes of [1, 3])
      peaks.push((await measurePeakMb(workload, nodes, cacheMb)).toFixed(0));
    table.add(workload.name, cacheMb, baseMb + 2 * cacheMb, ...peaks);
  }
}
table.finish(values);
