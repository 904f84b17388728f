/**
 * A soak test that compresses months of operation into minutes. A three-node ring serves clients
 * while nodes crash, restart, join and leave, a database is filled and flushed, and keys are
 * written, deleted and expire. The live data set stays the same size, so resource use must not
 * grow. The first node is never restarted, which exposes leaks within a process.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Redis } from 'ioredis';
import { RequestStream } from '../support/open-loop-load.ts';
import { type RingProcess, readInfoField, until } from '../support/ring-process.ts';
import { root } from '../support/root.ts';
import { errorPrefix, valueForKey } from '../support/steady-load.ts';
import { findLostWrites, waitForConvergence } from './data-checks.ts';
import {
  busyKey,
  checkUsageIsStable,
  formatUsageRow,
  type ResourceUsage,
  sampleResourceUsage,
  usageLimit,
  usageTableHeader,
} from './resource-usage.ts';
import { sleep } from './sleep.ts';
import { runConcurrently, type Trial, type TrialOptions, type TrialReport } from './trial.ts';
import type { TrialHarness } from './trial-harness.ts';

const defaultMinutes = 10;
const persistentKeys = Array.from({ length: 5000 }, (_, index) => `lasting:${index}`);
const concurrency = 200;
const flushedKeys = 500;
const downMs = 8000;
/** Few partitions speed up ring changes, and a small cache adds little memory as it fills. */
const directives = ['--databases', '2', '--partitions', '64', '--cache-bytes', '32mb'];
const changeTimeoutMs = 300_000;
const equalTimeoutMs = 60_000;
/**
 * Time allowed for purging tombstones. Owners purge them 90 s after agreeing; the few they did not
 * agree on at first follow one round later.
 */
const purgeTimeoutMs = 120_000;
const maxRemainingTombstones = 100;
/** A counter's last shares are folded after 90 s. Pruning their actors can take two rounds of 100 s. */
const pruneTimeoutMs = 240_000;
/** Time allowed for compacting the most recent deletes. */
const compactedMs = 8000;
/** V8 releases its young generation, which grows to 64 MB under load, only after a node has been idle. */
const releaseTimeoutMs = 120_000;

const reportFile = join(root, 'bench', 'results', 'months.md');

const perSecond = 400;
const maxInFlight = 400;
const value = 'x'.repeat(100);
/** Client operations, issued round-robin. */
const operations: readonly ((client: Redis, index: number) => Promise<unknown>)[] = [
  (client, index) => client.set(`session:${index}`, value, 'PX', 1000 + (index % 9000)),
  (client, index) => client.set(`job:${index}`, value).then(() => client.del(`job:${index}`)),
  (client, index) => {
    const key = persistentKeys[index % persistentKeys.length] ?? '';
    return client.set(key, valueForKey(key));
  },
  (client) => client.incr(busyKey),
];

export const soakTrial: Trial = {
  name: 'months',
  summary: 'soak test: resource use must not grow over 10 minutes of churn (--minutes)',

  async run(
    report: TrialReport,
    lab: TrialHarness,
    { minutes = defaultMinutes, isReported }: TrialOptions,
  ) {
    const endMs = performance.now() + minutes * 60_000 - purgeTimeoutMs;
    const ring = await lab.start({ nodes: 3, directives });
    await runConcurrently(persistentKeys.length, concurrency, async (index) => {
      const key = persistentKeys[index] ?? '';
      await ring.node(0).client.set(key, valueForKey(key));
    });
    const lines = [usageTableHeader];
    console.log(usageTableHeader);
    const takeSample = async (moment: string): Promise<ResourceUsage> => {
      const row = await sampleResourceUsage(ring.nodes);
      lines.push(formatUsageRow(moment, row));
      console.log(lines.at(-1));
      return row;
    };
    const before = await takeSample('before');
    const stop = startTraffic(ring);
    // Take the memory baseline after the first month, when the processes have warmed up.
    await simulateMonth(ring, 1);
    const baseline = { ...before, 'memory MB': (await takeSample('after month 1'))['memory MB'] };
    for (let count = 2; performance.now() < endMs; count += 1) {
      await simulateMonth(ring, count);
      await takeSample(`after month ${count}`);
    }
    report.log(await stop());
    await takeSample('when clients stop');
    const isPurged = async (): Promise<boolean> =>
      (await readInfoField(ring.nodes, 'tombstones')).every(
        (count) => count <= maxRemainingTombstones,
      );
    await until('the tombstones are purged', isPurged, purgeTimeoutMs).catch(() => {});
    const isPruned = async (): Promise<boolean> =>
      (await sampleResourceUsage(ring.nodes)).actors <= usageLimit(before, 'actors');
    await until('the actors are pruned', isPruned, pruneTimeoutMs).catch(() => {});
    await sleep(compactedMs);
    const isReleased = async (): Promise<boolean> =>
      (await sampleResourceUsage(ring.nodes))['memory MB'] <= usageLimit(baseline, 'memory MB');
    await until('idle memory is released', isReleased, releaseTimeoutMs).catch(() => {});
    const after = await takeSample('at rest');
    if (isReported) writeFileSync(reportFile, `${lines.join('\n')}\n`);
    checkUsageIsStable(report, baseline, after);
    report.checkNone('no persistent key is lost', await findLostWrites(ring, persistentKeys));
    const unequal = await waitForConvergence(ring, [...persistentKeys, busyKey], equalTimeoutMs);
    report.checkNone('all replicas converge', unequal);
  },
};

/** Starts the workload. Returns a function that stops it and summarizes its requests and errors. */
function startTraffic({ nodes }: RingProcess): () => Promise<string> {
  const clients = nodes.map((node) => node.connect());
  const errors = new Map<string, number>();
  const send = async (index: number): Promise<void> => {
    const client = clients[index % clients.length] as Redis;
    const operation = operations[Math.floor(index / clients.length) % operations.length];
    await operation?.(client, index).catch((error: unknown) => {
      errors.set(errorPrefix(error), (errors.get(errorPrefix(error)) ?? 0) + 1);
    });
  };
  const stream = new RequestStream(perSecond, send, maxInFlight);
  return async () => {
    await stream.stop();
    for (const client of clients) client.disconnect();
    const shown = [...errors].map(([word, count]) => `${word} x ${count}`).join(', ');
    return `${stream.sent} requests, errors while nodes were down: ${shown || 0}`;
  };
}

/** Simulates a month of operational events: a crash, a join, a leave, two flushes and a restart. */
async function simulateMonth(ring: RingProcess, count: number): Promise<void> {
  const [killed, restarted] = count % 2 === 0 ? [1, 2] : [2, 1];
  await ring.node(killed).kill('SIGKILL');
  await Promise.all([fillAndFlush(ring), sleep(downMs)]);
  const [guest] = await Promise.all([ring.add(), ring.restart(killed)]);
  await ring.waitUntilStable(changeTimeoutMs);
  await Promise.all([ring.leave(guest, changeTimeoutMs), fillAndFlush(ring)]);
  await ring.node(restarted).kill('SIGTERM');
  await ring.restart(restarted);
  await ring.waitUntilStable(changeTimeoutMs);
}

async function fillAndFlush(ring: RingProcess): Promise<void> {
  const client = ring.node(0).connect();
  await client.select(1);
  // Ignore errors, because writes can be uncertain just after a node was killed.
  await runConcurrently(flushedKeys, 50, async (index) => {
    await client.set(`flushed:${index}`, value).catch(() => {});
  });
  await until('the database is flushed', async () => (await client.flushdb()) === 'OK');
  client.disconnect();
}
