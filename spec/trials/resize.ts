/**
 * A ring of three grows to four, to six, and shrinks back to three, while clients go on at a third
 * of what the machine can do: twenty that check every answer, and as many that only look at the
 * time. Nobody may notice but by a little more of that.
 */
import { median } from '../../bench/table.ts';
import { OpenLoad } from '../support/open-load.ts';
import { infoOf, type RingNode, type RingProcess, until } from '../support/ring-process.ts';
import { contentOf, errorsOf, percentile, SteadyLoad } from '../support/steady-load.ts';
import type { Lab } from './lab.ts';
import { lostOf } from './lost.ts';
import { type Report, sleep, type Trial, times } from './trial.ts';

const keysCount = 100_000;
const connections = 20;
const commands = ['SET', 'GET', 'GET', 'GET', 'DYN.PUT', 'DEL', 'INCR'] as const;
const probeMs = 5000;
/** The load, as a share of what the machine can do. */
const share = 1 / 3;
const windowMs = 10_000;
/** How many windows the ring rests, before the first change and after each. */
const windows = 3;
/** What a change leaves behind on the disks ends meanwhile. */
const calmMs = 5000;
const slowerMost = 2;
const movesMost = 1.05;
const changeTimeoutMs = 180_000;
const spaceTimeoutMs = 120_000;

interface Stretch {
  readonly fromMs: number;
  readonly toMs: number;
}

export const resize: Trial = {
  name: 'resize',
  summary: `3 -> 4 -> 6 -> 3 nodes with ${keysCount} keys under steady load`,

  async run(report: Report, lab: Lab) {
    const ring = await lab.start({ nodes: 3 });
    const keys = Array.from({ length: keysCount }, (_, index) => `old:${index}`);
    await times(keysCount, 100, async (index, worker) => {
      const key = keys[index] ?? '';
      await ring.node(worker % 3).client.set(key, contentOf(key));
    });
    const perSecond = (await capacityOf(ring)) * share;
    report.note(`${Math.round(perSecond)} operations a second`);
    const everyMs = (connections / (perSecond / 2)) * 1000;
    const load = new SteadyLoad(ring.nodes, { connections, everyMs, commands }).start();
    const clock = new OpenLoad(ring.nodes, contentOf, {
      connections,
      perSecond: perSecond / 2,
      keysCount,
    });
    const rests: Stretch[] = [];
    const rest = async (): Promise<void> => {
      await sleep(calmMs);
      const fromMs = clock.nowMs;
      await sleep(windows * windowMs);
      rests.push({ fromMs, toMs: clock.nowMs });
    };
    await rest();
    const bytesBefore = await infoOf(ring.nodes.slice(0, 3), 'storage_bytes');
    const changes: Stretch[] = [];
    const change = async (what: string, run: () => Promise<unknown>): Promise<void> => {
      const fromMs = clock.nowMs;
      await run();
      changes.push({ fromMs, toMs: clock.nowMs });
      const seconds = ((clock.nowMs - fromMs) / 1000).toFixed(1);
      const p99 = p99Of(clock, { fromMs, toMs: clock.nowMs }).toFixed(1);
      report.note(`${what}: ${seconds} s, p99 ${p99} ms`);
      await rest();
    };
    await checkMoves(report, ring.node(0), ['JOIN', 'n4']);
    await change('a fourth joins', async () => {
      await ring.add();
      await ring.settled(changeTimeoutMs);
    });
    await change('two more join', async () => {
      await ring.add();
      await ring.add();
      await ring.settled(changeTimeoutMs);
    });
    await checkSpace(report, ring.nodes.slice(0, 3), bytesBefore);
    for (const leaver of [5, 4, 3].map((index) => ring.node(index))) {
      await checkMoves(report, ring.node(0), ['LEAVE', leaver.name]);
      await change(`${leaver.name} leaves`, () => ring.leave(leaver, changeTimeoutMs));
    }
    await Promise.all([load.stop(), clock.stop()]);
    reportTimes(report, clock, rests, changes);
    const served = [...load.samples, ...clock.samples].filter(({ command }) => {
      return command === 'SET' || command === 'GET';
    });
    report.none(`no SET or GET of ${served.length} fails`, errorsOf(served));
    report.none('no answer is wrong', load.wrong);
    const others = load.samples.filter(({ command }) => command !== 'SET' && command !== 'GET');
    report.note(`the other ${others.length} operations: ${errorsOf(others).join() || 'no error'}`);
    const written = [...keys, ...load.acknowledged];
    report.none(
      `none of ${written.length} acknowledged writes is lost`,
      await lostOf(ring, written),
    );
    report.none(
      `none of ${load.deleted.length} deleted keys is back`,
      await foundOf(ring, load.deleted),
    );
    const { transition } = await ring.settled();
    report.check(transition === 0, 'ring_transition is 0 in the end', transition);
  },
};

/** Operations a second that clients get that never wait. */
async function capacityOf(ring: RingProcess): Promise<number> {
  const options = { name: 'probe', connections: 50, everyMs: 0, commands };
  const load = new SteadyLoad(ring.nodes, options).start();
  await sleep(probeMs);
  await load.stop();
  const last = load.samples.filter(({ atMs }) => atMs > probeMs / 2);
  return last.length / (probeMs / 2000);
}

async function checkMoves(
  report: Report,
  node: RingNode,
  change: readonly string[],
): Promise<void> {
  const plan = (await node.client.call('DYN.RING', 'PLAN', ...change)) as unknown[];
  const [moves, least] = [Number(plan[1]), Number(plan[3])];
  report.check(
    moves <= least * movesMost,
    `${change.join(' ')} moves what it must`,
    `${moves} of ${least}`,
  );
}

/** Half of what they held others own now; what clients add meanwhile counts by its number. */
async function checkSpace(
  report: Report,
  nodes: readonly RingNode[],
  before: readonly number[],
): Promise<void> {
  const isSmaller = async (): Promise<boolean> =>
    (await infoOf(nodes, 'storage_bytes')).every((bytes, at) => bytes < (before[at] ?? 0));
  await until('they are smaller', isSmaller, spaceTimeoutMs).catch(() => {});
  const megabytes = (bytes: readonly number[]): string =>
    bytes.map((one) => (one / 1e6).toFixed(1)).join(', ');
  const now = await infoOf(nodes, 'storage_bytes');
  report.check(
    await isSmaller(),
    'the old owners take less of the disk',
    `${megabytes(before)} -> ${megabytes(now)} MB`,
  );
}

function p99Of({ samples }: OpenLoad, { fromMs, toMs }: Stretch): number {
  return percentile(
    samples.filter(({ atMs }) => atMs >= fromMs && atMs < toMs),
    0.99,
  );
}

function windowsOf({ fromMs, toMs }: Stretch): Stretch[] {
  const count = Math.max(1, Math.floor((toMs - fromMs) / windowMs));
  const eachMs = (toMs - fromMs) / count;
  return Array.from({ length: count }, (_, at) => {
    return { fromMs: fromMs + at * eachMs, toMs: fromMs + (at + 1) * eachMs };
  });
}

/**
 * `rests`: one more than there are changes, which lie between them. The nodes share a machine, so
 * that more of them are slower at rest already: a change is held against the slower of the two rings
 * that it lies between.
 */
function reportTimes(
  report: Report,
  load: OpenLoad,
  rests: readonly Stretch[],
  changes: readonly Stretch[],
): void {
  const p99s = (stretch: Stretch): number[] => windowsOf(stretch).map((one) => p99Of(load, one));
  const still = rests.map((rest) => median(p99s(rest)));
  const busy = changes.map(p99s);
  const text = (values: readonly number[]): string => values.map((ms) => ms.toFixed(1)).join(' ');
  report.note(`p99 at rest, before the first change and after each: ${text(still)} ms`);
  report.note(`p99 of each 10 s while the ring changes: ${busy.map(text).join(' | ')} ms`);
  const factors = busy.flatMap((values, at) => {
    const atRest = Math.max(still[at] ?? 0, still[at + 1] ?? 0);
    return values.map((ms) => ms / atRest);
  });
  const factor = median(factors);
  report.check(
    factor <= slowerMost,
    `p99 is at most ${slowerMost} times that of the same nodes at rest, in the median`,
    `x ${factor.toFixed(2)}`,
  );
}

/** Keys that can still be read. */
async function foundOf(ring: RingProcess, keys: readonly string[]): Promise<string[]> {
  const found: string[] = [];
  await times(keys.length, 50, async (index) => {
    const key = keys[index] ?? '';
    const { client } = ring.node(index % ring.nodes.length);
    if ((await client.exists(key)) > 0) found.push(key);
  });
  return found;
}
