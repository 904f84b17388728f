/**
 * Measures the servers' CPU time per job of BullMQ and Sidekiq, beside Redis with two replicas.
 *
 *   npm run bench:jobs -- [--libraries bullmq,sidekiq] [--nodes 1,3,5] [--jobs n] [--warm-up n]
 */
import { parseOptions } from '../spec/support/script-options.ts';
import { type OpenQueue, openBullMq, openSidekiq } from './job-queues.ts';
import type { Endpoint } from './load-connection.ts';
import { parsePositive } from './options.ts';
import { cpuMicros, waitUntilIdle } from './processes.ts';
import { formatNumber, printRow } from './table.ts';
import { builtInTargets, type Target, type TargetFactory } from './targets.ts';

const { values } = parseOptions(import.meta.url, {
  libraries: { type: 'string', default: 'bullmq,sidekiq' },
  nodes: { type: 'string', default: '1,3,5' },
  jobs: { type: 'string', default: '3000' },
  'warm-up': { type: 'string', default: '6000' },
});
const jobs = parsePositive('jobs', values.jobs);
const warmUpJobs = parsePositive('warm-up', values['warm-up']);
const minClients = 3;
const known = new Map([
  ['bullmq', openBullMq],
  ['sidekiq', openSidekiq],
]);

const libraries = values.libraries.split(',').map((name) => {
  const open = known.get(name);
  if (open === undefined) throw new Error(`--libraries takes bullmq and sidekiq, got ${name}`);
  return { name, open };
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

async function measure({ endpoints, pids }: Target, open: OpenQueue): Promise<readonly string[]> {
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
    return [formatNumber(micros / total, 0), formatNumber((1000 * total) / elapsedMs, 0)];
  } finally {
    await queue.close();
  }
}

printRow(['library', 'server', 'CPU us/job', 'jobs/s']);
for (const { name, open } of libraries) {
  for (const { label, factory } of servers) {
    if (factory.unavailable !== undefined) {
      console.log(`skipping ${label}: ${factory.unavailable}`);
      continue;
    }
    const target = await factory.start();
    try {
      printRow([name, label, ...(await measure(target, open))]);
    } finally {
      await target.remove();
    }
  }
}
