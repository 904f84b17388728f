/**
 * Tests anti-entropy and tombstone purging. A node that was down for a minute without hints must
 * converge through anti-entropy alone. After that, no records may be transferred, even while keys
 * expire. Tombstones written while an owner is down must be purged once it returns or is removed,
 * and the keys must stay deleted in both cases.
 */
import { type RingNode, type RingProcess, readInfoField, until } from '../support/ring-process.ts';
import { SteadyLoad } from '../support/steady-load.ts';
import { waitForConvergence } from './data-checks.ts';
import { sleep } from './sleep.ts';
import { runConcurrently, type Trial, type TrialReport } from './trial.ts';
import type { TrialHarness } from './trial-harness.ts';

const nodesCount = 4;
const downMs = 60_000;
const convergenceTimeoutMs = 120_000;
const quietMs = 70_000;
const expiringCount = 10_000;
const deletedCount = 10_000;
/**
 * Purging takes agreement among the owners plus a 90 s grace period, and runs every few seconds.
 */
const purgeTimeoutMs = 300_000;
const ownerDownMs = 110_000;
const returnedMs = 10_000;
const concurrency = 50;

export const healTrial: Trial = {
  name: 'heal',
  summary: 'anti-entropy after a minute of downtime without hints, expiry, and tombstone purging',

  async run(report: TrialReport, lab: TrialHarness) {
    const directives = ['--hint-quota-bytes', '0'];
    const ring = await lab.start({ nodes: nodesCount, directives });
    const commands = ['SET', 'SET', 'DYN.PUT', 'DEL', 'INCR'] as const;
    const load = new SteadyLoad(ring.nodes.slice(0, 3), { connections: 10, everyMs: 20, commands });
    load.start();
    await sleep(2000);
    await ring.node(3).kill('SIGKILL');
    await sleep(downMs);
    await ring.restart(3);
    const startMs = performance.now();
    await sleep(2000);
    await load.stop();
    const keys = [
      ...load.acknowledged,
      ...load.deleted,
      ...load.counters.map(({ key }) => key),
      ...load.counters.map(({ key }) => key.replace('counter', 'dyn')),
    ];
    const unequal = await waitForConvergence(ring, keys, convergenceTimeoutMs);
    const seconds = ((performance.now() - startMs) / 1000).toFixed(1);
    report.checkNone(`the replicas of ${keys.length} keys converge`, unequal);
    report.log(
      `${seconds} s after the restart, ${await sumOf(ring, 'sync_records_sent')} records sent`,
    );
    await checkExpiry(report, ring);
    await checkPurgeAfterReturn(report, ring);
    await checkPurgeAfterRemoval(report, ring);
  },
};

/** Checks that expiring keys cause no anti-entropy transfers in an idle ring. */
async function checkExpiry(report: TrialReport, ring: RingProcess): Promise<void> {
  await runConcurrently(expiringCount, concurrency, async (index) => {
    const { client } = ring.node(index % nodesCount);
    await client.set(`short:${index}`, 'x', 'PX', 1000 + (index % 30) * 1000);
  });
  await sleep(5000);
  const before = await sumOf(ring, 'sync_records_sent');
  await sleep(quietMs);
  const sent = (await sumOf(ring, 'sync_records_sent')) - before;
  report.check(
    sent === 0,
    `no records are sent while ${expiringCount} keys expire`,
    `${sent} records`,
  );
}

/** Checks that tombstones are kept while an owner is down and purged after it returns. */
async function checkPurgeAfterReturn(report: TrialReport, ring: RingProcess): Promise<void> {
  const keys = await deleteWhileDown(ring, 3, 'gone');
  const before = await sumOf(ring, 'tombstones_reaped', 3);
  await sleep(ownerDownMs);
  const early = (await sumOf(ring, 'tombstones_reaped', 3)) - before;
  report.check(early === 0, 'no tombstone is purged while an owner is down', `${early} records`);
  await ring.restart(3);
  await checkPurged(report, ring, 'after the owner returns');
  report.checkNone('the keys stay deleted on every node', await findExisting(ring.nodes, keys));
}

/**
 * Checks that tombstones are purged once a dead owner is removed, and that restarting it on its old
 * disk does not resurrect the keys.
 */
async function checkPurgeAfterRemoval(report: TrialReport, ring: RingProcess): Promise<void> {
  const keys = await deleteWhileDown(ring, 3, 'given-up');
  const former = ring.node(3);
  const others = ring.nodes.slice(0, 3);
  await until('DYN.RING REMOVE succeeds', async () => {
    await ring.node(0).client.call('DYN.RING', 'REMOVE', former.name);
    return true;
  });
  await checkPurged(report, ring, 'after the owner is removed', 3);
  await ring.restart(3).catch(() => {});
  await sleep(returnedMs);
  report.checkNone(
    'the keys stay deleted when the removed node restarts',
    await findExisting(others, keys),
  );
  const reply = await former.client.get(keys[0] ?? '').catch(String);
  report.check(
    /CLUSTERDOWN|ECONN|closed/i.test(`${reply}`),
    'the removed node rejects clients',
    `${reply}`,
  );
}

/** Writes keys while all nodes are up, kills node `index`, deletes the keys and returns them. */
async function deleteWhileDown(
  ring: RingProcess,
  index: number,
  name: string,
): Promise<readonly string[]> {
  const keys = Array.from({ length: deletedCount }, (_, at) => `${name}:${at}`);
  const each = (run: (node: RingNode, key: string) => Promise<unknown>) =>
    runConcurrently(keys.length, concurrency, async (at) => {
      await run(ring.node(at % index), keys[at] ?? '');
    });
  await each(({ client }, key) => client.set(key, 'x'));
  await ring.node(index).kill('SIGKILL');
  await sleep(1000);
  await each(({ client }, key) => client.del(key));
  return keys;
}

async function checkPurged(
  report: TrialReport,
  ring: RingProcess,
  when: string,
  count?: number,
): Promise<void> {
  const startMs = performance.now();
  const dead = (): Promise<number> => sumOf(ring, 'tombstones', count);
  const isPurged = async (): Promise<boolean> => (await dead()) === 0;
  await until('the tombstones are purged', isPurged, purgeTimeoutMs).catch(() => {});
  const seconds = ((performance.now() - startMs) / 1000).toFixed(0);
  const left = await dead();
  report.check(left === 0, `tombstones are purged ${when}`, `${left} left after ${seconds} s`);
}

async function findExisting(
  nodes: readonly RingNode[],
  keys: readonly string[],
): Promise<readonly string[]> {
  const counts = await Promise.all(
    nodes.map(async ({ name, client }) => [name, await client.exists(...keys)] as const),
  );
  return counts.flatMap(([name, count]) => (count > 0 ? [`${count} at ${name}`] : []));
}

async function sumOf({ nodes }: RingProcess, field: string, count = nodes.length): Promise<number> {
  const values = await readInfoField(nodes.slice(0, count), field);
  return values.reduce((sum, value) => sum + value, 0);
}
