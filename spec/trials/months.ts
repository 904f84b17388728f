/**
 * A soak test that compresses months of operation into minutes. A three-node ring serves clients
 * while nodes crash, restart, join and leave, a database is filled and flushed, and keys are
 * written, deleted and expire. The live data set stays the same size, so resource use must not
 * grow. The first node is never restarted, which exposes leaks within a process.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Redis } from 'ioredis';
import { Stream } from '../support/open-load.ts';
import { infoOf, type RingProcess, until } from '../support/ring-process.ts';
import { root } from '../support/root.ts';
import { contentOf, errorWord } from '../support/steady-load.ts';
import type { Lab } from './lab.ts';
import { lastingUnequalOf, lostOf } from './lost.ts';
import { type Report, sleep, type Trial, times, type Wish } from './trial.ts';
import { busyKey, checkLevel, lineOf, type Vitals, vitalsHead, vitalsOf } from './vitals.ts';

const defaultMinutes = 10;
const lastingKeys = Array.from({ length: 5000 }, (_, index) => `lasting:${index}`);
const keysAtOnce = 200;
const flushedKeys = 500;
const awayMs = 8000;
/**
 * Few partitions speed up ring changes, and a small cache fills during the first simulated month.
 */
const directives = ['--databases', '2', '--partitions', '64', '--cache-bytes', '32mb'];
const changeTimeoutMs = 300_000;
const equalTimeoutMs = 60_000;
/**
 * Time allowed for purging tombstones. Owners purge them 90 s after agreeing; the few they did not
 * agree on at first follow one round later.
 */
const restMs = 120_000;
const leftMost = 100;
/** Time allowed for compacting the most recent deletes. */
const compactedMs = 8000;

const reportFile = join(root, 'bench', 'results', 'months.md');

const perSecond = 400;
const openMost = 400;
const value = 'x'.repeat(100);
/** Client operations, issued round-robin. */
const habits: readonly ((client: Redis, index: number) => Promise<unknown>)[] = [
  (client, index) => client.set(`session:${index}`, value, 'PX', 1000 + (index % 9000)),
  (client, index) => client.set(`job:${index}`, value).then(() => client.del(`job:${index}`)),
  (client, index) => {
    const key = lastingKeys[index % lastingKeys.length] ?? '';
    return client.set(key, contentOf(key));
  },
  (client) => client.incr(busyKey),
];

export const months: Trial = {
  name: 'months',
  summary: 'soak test: resource use must not grow over 10 minutes of churn (--minutes)',

  async run(report: Report, lab: Lab, { minutes = defaultMinutes, isReported }: Wish) {
    const endMs = performance.now() + minutes * 60_000 - restMs;
    const ring = await lab.start({ nodes: 3, directives });
    await times(lastingKeys.length, keysAtOnce, async (index) => {
      const key = lastingKeys[index] ?? '';
      await ring.node(0).client.set(key, contentOf(key));
    });
    const lines = [vitalsHead];
    console.log(vitalsHead);
    const noted = async (moment: string): Promise<Vitals> => {
      const row = await vitalsOf(ring.nodes);
      lines.push(lineOf(moment, row));
      console.log(lines.at(-1));
      return row;
    };
    const before = await noted('before');
    const stop = traffic(ring);
    // Take the memory baseline after the first month, when the processes have warmed up.
    await month(ring, 1);
    const { 'memory MB': memory } = await noted('after month 1');
    for (let count = 2; performance.now() < endMs; count += 1) {
      await month(ring, count);
      await noted(`after month ${count}`);
    }
    report.note(await stop());
    await noted('when clients stop');
    const isForgotten = async (): Promise<boolean> =>
      (await infoOf(ring.nodes, 'tombstones')).every((count) => count <= leftMost);
    await until('the tombstones are purged', isForgotten, restMs).catch(() => {});
    await sleep(compactedMs);
    const after = await noted('at rest');
    if (isReported) writeFileSync(reportFile, `${lines.join('\n')}\n`);
    checkLevel(report, { ...before, 'memory MB': memory }, after);
    report.none('no persistent key is lost', await lostOf(ring, lastingKeys));
    const unequal = await lastingUnequalOf(ring, [...lastingKeys, busyKey], equalTimeoutMs);
    report.none('all replicas converge', unequal);
  },
};

/** Starts the workload. Returns a function that stops it and summarizes its requests and errors. */
function traffic({ nodes }: RingProcess): () => Promise<string> {
  const clients = nodes.map((node) => node.connect());
  const errors = new Map<string, number>();
  const ask = async (index: number): Promise<void> => {
    const client = clients[index % clients.length] as Redis;
    const habit = habits[Math.floor(index / clients.length) % habits.length];
    await habit?.(client, index).catch((error: unknown) => {
      errors.set(errorWord(error), (errors.get(errorWord(error)) ?? 0) + 1);
    });
  };
  const stream = new Stream(perSecond, ask, openMost);
  return async () => {
    await stream.stop();
    for (const client of clients) client.disconnect();
    const shown = [...errors].map(([word, count]) => `${word} x ${count}`).join(', ');
    return `${stream.sent} requests, errors while nodes were down: ${shown || 0}`;
  };
}

/** Simulates a month of operational events: a crash, a join, a leave, two flushes and a restart. */
async function month(ring: RingProcess, count: number): Promise<void> {
  const [killed, restarted] = count % 2 === 0 ? [1, 2] : [2, 1];
  await ring.node(killed).kill('SIGKILL');
  await Promise.all([fillAndFlush(ring), sleep(awayMs)]);
  const [guest] = await Promise.all([ring.add(), ring.restart(killed)]);
  await ring.settled(changeTimeoutMs);
  await Promise.all([ring.leave(guest, changeTimeoutMs), fillAndFlush(ring)]);
  await ring.node(restarted).kill('SIGTERM');
  await ring.restart(restarted);
  await ring.settled(changeTimeoutMs);
}

async function fillAndFlush(ring: RingProcess): Promise<void> {
  const client = ring.node(0).connect();
  await client.select(1);
  // Ignore errors, because writes can be uncertain just after a node was killed.
  await times(flushedKeys, 50, async (index) => {
    await client.set(`flushed:${index}`, value).catch(() => {});
  });
  await until('the database is flushed', async () => (await client.flushdb()) === 'OK');
  client.disconnect();
}
