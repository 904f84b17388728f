/**
 * Restarts two linked regions node by node, while clients in both write the same keys. With
 * UPGRADE_FROM=COMMIT, the nodes run that commit until their restart.
 */
import type { Redis } from 'ioredis';
import { RegionProcesses } from '../support/region-processes.ts';
import { buildRelease } from '../support/released-build.ts';
import { type RingProcess, readInfoField, until } from '../support/ring-process.ts';
import { sleep } from './sleep.ts';
import type { Trial, TrialReport } from './trial.ts';

const nodes = 3;
const keys = 20;
const writePauseMs = 10;
const restartPauseMs = 2000;
const maxRounds = 100_000;
const syncTimeoutMs = 120_000;
const reapTimeoutMs = 400_000;

/** Records what the replies allow the keys to contain. */
class Writers {
  readonly kept = new Set<string>();
  readonly removed = new Set<string>();
  increments = 0;
  /** Increments that may or may not have been applied. */
  failedIncrements = 0;
  #rounds = 0;
  #isRunning = true;

  async run(ring: RingProcess): Promise<void> {
    while (this.#isRunning && this.#rounds < maxRounds) {
      this.#rounds += 1;
      const { client } = ring.node(this.#rounds % nodes);
      await this.#increment(client);
      // The outcome of a failed command is unknown, so its member is not checked.
      await this.#addMember(client, this.#rounds).catch(() => {});
      await sleep(writePauseMs);
    }
  }

  stop(): void {
    this.#isRunning = false;
  }

  async #increment(client: Redis): Promise<void> {
    try {
      await client.incr('count');
      this.increments += 1;
    } catch {
      this.failedIncrements += 1;
    }
  }

  async #addMember(client: Redis, round: number): Promise<void> {
    const [key, member] = [`set:${round % keys}`, `${round}:${Math.random()}`];
    await client.sadd(key, member);
    const isKept = Math.random() < 0.5;
    if (!isKept) await client.srem(key, member);
    (isKept ? this.kept : this.removed).add(member);
  }
}

async function checkData(report: TrialReport, client: Redis, writers: Writers): Promise<number> {
  const { failedIncrements, increments, kept, removed } = writers;
  const sets = Array.from({ length: keys }, (_, at) => client.smembers(`set:${at}`));
  const present = new Set((await Promise.all(sets)).flat());
  report.checkNone(`none of ${kept.size} members is lost`, [...kept.difference(present)]);
  report.checkNone(`none of ${removed.size} removals is undone`, [
    ...removed.intersection(present),
  ]);
  const count = Number(await client.get('count'));
  report.check(
    count >= increments && count <= increments + failedIncrements,
    'the counter has every increment once',
    `${count}, after ${increments} acknowledged and ${failedIncrements} failed`,
  );
  return count;
}

export const regionsTrial: Trial = {
  name: 'regions',
  summary: 'restart two linked regions node by node under load, then reap all tombstones',

  async run(report: TrialReport) {
    const commit = process.env['UPGRADE_FROM'];
    const oldProgram = commit === undefined ? undefined : buildRelease(commit);
    if (commit !== undefined && oldProgram === undefined)
      throw new Error(`unknown commit ${commit}`);
    const regions = new RegionProcesses();
    const writers = new Writers();
    let program = oldProgram;
    try {
      regions.set({ delayMs: 40 });
      const options = { nodes, program: () => program };
      const rings = [await regions.add(options), await regions.add(options)];
      // The tombstone of a packed element can be reaped only together with its pack.
      await rings[0]?.node(0).client.sadd('packed', 'kept', 'removed');
      await rings[0]?.node(0).client.srem('packed', 'removed');
      const writing = rings.map((ring) => writers.run(ring));
      program = undefined;
      for (const ring of rings) {
        for (let at = 0; at < nodes; at += 1) {
          await sleep(restartPauseMs);
          await ring.node(at).kill('SIGTERM');
          await ring.restart(at);
          await ring.waitUntilStable(syncTimeoutMs);
        }
      }
      writers.stop();
      await Promise.all(writing);
      await regions.sync(syncTimeoutMs);
      const counts: number[] = [];
      for (const ring of rings) counts.push(await checkData(report, ring.node(0).client, writers));
      report.check(new Set(counts).size === 1, 'the regions agree on the counter', counts);
      const everyNode = rings.flatMap((ring) => ring.nodes);
      const countTombstones = async (): Promise<number> =>
        Math.max(...(await readInfoField(everyNode, 'tombstones')));
      report.log(`${await countTombstones()} tombstones on one node`);
      const isReaped = async (): Promise<boolean> => (await countTombstones()) === 0;
      await until('the tombstones are reaped', isReaped, reapTimeoutMs).catch(() => {});
      report.check(await isReaped(), 'no tombstone remains', await countTombstones());
      for (const ring of rings) {
        const members = await ring.node(0).client.smembers('packed');
        report.check(members.join() === 'kept', 'a set keeps the rest of its pack', members);
        await checkData(report, ring.node(0).client, writers);
      }
    } finally {
      writers.stop();
      await regions.remove();
    }
  },
};
