/**
 * Measures the servers' CPU time per job of BullMQ and Sidekiq, beside Redis with two replicas.
 *
 *   npm run bench:jobs -- [--libraries bullmq,sidekiq] [--nodes 1,3,5] [--jobs n] [--warm-up n]
 *                         [--report]
 */
import { parseOptions } from '../spec/support/script-options.ts';
import { type Bar, renderBarChartSvg } from './bar-chart.ts';
import { type OpenQueue, openBullMq, openSidekiq } from './job-queues.ts';
import type { Endpoint } from './load-connection.ts';
import { parsePositive } from './options.ts';
import { cpuMicros, waitUntilIdle } from './processes.ts';
import { ResultTable, reportOption } from './results.ts';
import { builtInTargets, type Target, type TargetFactory } from './targets.ts';

const { values } = parseOptions(import.meta.url, {
  libraries: { type: 'string', default: 'bullmq,sidekiq' },
  nodes: { type: 'string', default: '1,3,5' },
  jobs: { type: 'string', default: '3000' },
  'warm-up': { type: 'string', default: '6000' },
  ...reportOption,
});
const jobs = parsePositive('jobs', values.jobs);
const warmUpJobs = parsePositive('warm-up', values['warm-up']);
const minClients = 3;
const known = new Map([
  ['bullmq', { name: 'BullMQ', open: openBullMq }],
  ['sidekiq', { name: 'Sidekiq', open: openSidekiq }],
]);

const libraries = values.libraries.split(',').map((name) => {
  const library = known.get(name);
  if (library === undefined) throw new Error(`--libraries takes bullmq and sidekiq, got ${name}`);
  return library;
});

function findTarget(name: string, nodes: number): TargetFactory {
  return builtInTargets({ nodes }).find((target) => target.name === name) as TargetFactory;
}

const servers = [
  { label: 'Redis, 2 replicas', factory: findTarget('redis-replicas', 3) },
  ...values.nodes.split(',').map((text) => {
    const nodes = parsePositive('nodes', text);
    const label = nodes === 1 ? '1 node' : `${nodes} nodes`;
    return { label, factory: findTarget(nodes === 1 ? 'node' : 'ring', nodes) };
  }),
];

interface JobCost {
  readonly cpuMicros: number;
  readonly perSecond: number;
}

async function measure({ endpoints, pids }: Target, open: OpenQueue): Promise<JobCost> {
  const clients = Math.max(minClients, endpoints.length);
  const queue = await open(
    Array.from({ length: clients }, (_, at) => endpoints[at % endpoints.length] as Endpoint),
  );
  try {
    await queue.run(Math.ceil(warmUpJobs / clients));
    await waitUntilIdle(pids);
    const count = Math.ceil(jobs / clients);
    const [startMs, before] = [performance.now(), cpuMicros(pids)];
    await queue.run(count);
    const [elapsedMs, micros] = [performance.now() - startMs, cpuMicros(pids) - before];
    const total = count * clients;
    return { cpuMicros: micros / total, perSecond: (1000 * total) / elapsedMs };
  } finally {
    await queue.close();
  }
}

const table = new ResultTable('jobs', ['Library', 'Servers', 'CPU per job (µs)', 'Jobs/s']);
const bars: Bar[] = [];
for (const { name, open } of libraries) {
  for (const { label, factory } of servers) {
    if (factory.unavailable !== undefined) {
      console.log(`skipping ${label}: ${factory.unavailable}`);
      continue;
    }
    const target = await factory.start();
    try {
      const cost = await measure(target, open);
      table.add(name, label, cost.cpuMicros.toFixed(0), cost.perSecond.toFixed(0));
      bars.push({ group: name, series: label, value: cost.cpuMicros });
    } finally {
      await target.remove();
    }
  }
}
const title = 'CPU time per job';
table.finish(values, {
  pictures: [{ title, svg: renderBarChartSvg({ title, unit: 'µs', bars }) }],
});
