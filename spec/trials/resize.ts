/**
 * Grows a ring from three nodes to four and six, then shrinks it back to three, under a load of one
 * third of the machine's capacity. Twenty clients verify every reply and twenty more measure
 * latency. The only permitted effect on clients is slightly higher latency.
 */
import { median } from '../../bench/table.ts';
import { OpenLoopLoad } from '../support/open-loop-load.ts';
import { type RingNode, type RingProcess, readInfoField, until } from '../support/ring-process.ts';
import { percentile, SteadyLoad, summarizeErrors, valueForKey } from '../support/steady-load.ts';
import { findLostWrites } from './data-checks.ts';
import { sleep } from './sleep.ts';
import { runConcurrently, type Trial, type TrialReport } from './trial.ts';
import type { TrialHarness } from './trial-harness.ts';

const keysCount = 100_000;
const connections = 20;
const commands = ['SET', 'GET', 'GET', 'GET', 'DYN.PUT', 'DEL', 'INCR'] as const;
const probeMs = 5000;
/** Request rate as a fraction of the measured capacity. */
const loadFraction = 1 / 3;
const windowMs = 10_000;
/** Number of baseline windows measured before the first change and after each change. */
const windows = 3;
/** Time allowed for disk activity to die down after a change. */
const settleMs = 5000;
const maxSlowdown = 2;
const maxMoveRatio = 1.05;
const changeTimeoutMs = 180_000;
const spaceTimeoutMs = 120_000;

interface Interval {
  readonly fromMs: number;
  readonly toMs: number;
}

export const resizeTrial: Trial = {
  name: 'resize',
  summary: `3 -> 4 -> 6 -> 3 nodes with ${keysCount} keys under steady load`,

  async run(report: TrialReport, lab: TrialHarness) {
    const ring = await lab.start({ nodes: 3 });
    const keys = Array.from({ length: keysCount }, (_, index) => `old:${index}`);
    await runConcurrently(keysCount, 100, async (index, worker) => {
      const key = keys[index] ?? '';
      await ring.node(worker % 3).client.set(key, valueForKey(key));
    });
    const perSecond = (await measureCapacity(ring)) * loadFraction;
    report.log(`${Math.round(perSecond)} operations per second`);
    const everyMs = (connections / (perSecond / 2)) * 1000;
    const load = new SteadyLoad(ring.nodes, { connections, everyMs, commands }).start();
    const latencyProbe = new OpenLoopLoad(ring.nodes, valueForKey, {
      connections,
      perSecond: perSecond / 2,
      keysCount,
    });
    const baselines: Interval[] = [];
    const baseline = async (): Promise<void> => {
      await sleep(settleMs);
      const fromMs = latencyProbe.nowMs;
      await sleep(windows * windowMs);
      baselines.push({ fromMs, toMs: latencyProbe.nowMs });
    };
    await baseline();
    const bytesBefore = await readInfoField(ring.nodes.slice(0, 3), 'storage_bytes');
    const changes: Interval[] = [];
    const change = async (what: string, run: () => Promise<unknown>): Promise<void> => {
      const fromMs = latencyProbe.nowMs;
      await run();
      changes.push({ fromMs, toMs: latencyProbe.nowMs });
      const seconds = ((latencyProbe.nowMs - fromMs) / 1000).toFixed(1);
      const p99 = p99Of(latencyProbe, { fromMs, toMs: latencyProbe.nowMs }).toFixed(1);
      report.log(`${what}: ${seconds} s, p99 ${p99} ms`);
      await baseline();
    };
    await checkMoves(report, ring.node(0), ['JOIN', 'n4']);
    await change('a fourth node joins', async () => {
      await ring.add();
      await ring.waitUntilStable(changeTimeoutMs);
    });
    await change('two more nodes join', async () => {
      await ring.add();
      await ring.add();
      await ring.waitUntilStable(changeTimeoutMs);
    });
    await checkSpace(report, ring.nodes.slice(0, 3), bytesBefore);
    for (const leaver of [5, 4, 3].map((index) => ring.node(index))) {
      await checkMoves(report, ring.node(0), ['LEAVE', leaver.name]);
      await change(`${leaver.name} leaves`, () => ring.leave(leaver, changeTimeoutMs));
    }
    await Promise.all([load.stop(), latencyProbe.stop()]);
    reportLatency(report, latencyProbe, baselines, changes);
    const served = [...load.samples, ...latencyProbe.samples].filter(({ command }) => {
      return command === 'SET' || command === 'GET';
    });
    report.checkNone(`all ${served.length} SETs and GETs succeed`, summarizeErrors(served));
    report.checkNone('all replies are correct', load.wrongReplies);
    const others = load.samples.filter(({ command }) => command !== 'SET' && command !== 'GET');
    report.log(
      `the other ${others.length} operations: ${summarizeErrors(others).join() || 'no error'}`,
    );
    const written = [...keys, ...load.acknowledged];
    report.checkNone(
      `none of ${written.length} acknowledged writes is lost`,
      await findLostWrites(ring, written),
    );
    report.checkNone(
      `none of ${load.deleted.length} deleted keys reappears`,
      await findExistingKeys(ring, load.deleted),
    );
    const { transition } = await ring.waitUntilStable();
    report.check(transition === 0, 'ring_transition is 0 at the end', transition);
  },
};

/** Measures the throughput, in operations per second, of clients with no think time. */
async function measureCapacity(ring: RingProcess): Promise<number> {
  const options = { name: 'probe', connections: 50, everyMs: 0, commands };
  const load = new SteadyLoad(ring.nodes, options).start();
  await sleep(probeMs);
  await load.stop();
  const last = load.samples.filter(({ atMs }) => atMs > probeMs / 2);
  return last.length / (probeMs / 2000);
}

async function checkMoves(
  report: TrialReport,
  node: RingNode,
  change: readonly string[],
): Promise<void> {
  const plan = (await node.client.call('DYN.RING', 'PLAN', ...change)) as unknown[];
  const [moves, least] = [Number(plan[1]), Number(plan[3])];
  report.check(
    moves <= least * maxMoveRatio,
    `${change.join(' ')} moves close to the minimum number of partitions`,
    `${moves}, minimum ${least}`,
  );
}

/**
 * Checks that the original nodes use less disk space after handing off half of their data, even
 * though clients keep adding keys.
 */
async function checkSpace(
  report: TrialReport,
  nodes: readonly RingNode[],
  before: readonly number[],
): Promise<void> {
  const isSmaller = async (): Promise<boolean> =>
    (await readInfoField(nodes, 'storage_bytes')).every((bytes, at) => bytes < (before[at] ?? 0));
  await until('disk usage has decreased', isSmaller, spaceTimeoutMs).catch(() => {});
  const megabytes = (bytes: readonly number[]): string =>
    bytes.map((one) => (one / 1e6).toFixed(1)).join(', ');
  const now = await readInfoField(nodes, 'storage_bytes');
  report.check(
    await isSmaller(),
    'the original nodes use less disk space',
    `${megabytes(before)} -> ${megabytes(now)} MB`,
  );
}

function p99Of({ samples }: OpenLoopLoad, { fromMs, toMs }: Interval): number {
  return percentile(
    samples.filter(({ atMs }) => atMs >= fromMs && atMs < toMs),
    0.99,
  );
}

function windowsOf({ fromMs, toMs }: Interval): Interval[] {
  const count = Math.max(1, Math.floor((toMs - fromMs) / windowMs));
  const eachMs = (toMs - fromMs) / count;
  return Array.from({ length: count }, (_, at) => {
    return { fromMs: fromMs + at * eachMs, toMs: fromMs + (at + 1) * eachMs };
  });
}

/**
 * Compares p99 latency during each change with the `baselines` measured before and after it. The
 * nodes share one machine, so a larger ring is slower even when stable. Each change is therefore
 * compared with the slower of its two baselines.
 */
function reportLatency(
  report: TrialReport,
  load: OpenLoopLoad,
  baselines: readonly Interval[],
  changes: readonly Interval[],
): void {
  const p99s = (interval: Interval): number[] => windowsOf(interval).map((one) => p99Of(load, one));
  const baselineP99s = baselines.map((baseline) => median(p99s(baseline)));
  const busy = changes.map(p99s);
  const text = (values: readonly number[]): string => values.map((ms) => ms.toFixed(1)).join(' ');
  report.log(`baseline p99, before the first change and after each: ${text(baselineP99s)} ms`);
  report.log(`p99 per 10 s window during the changes: ${busy.map(text).join(' | ')} ms`);
  const factors = busy.flatMap((values, at) => {
    const atRest = Math.max(baselineP99s[at] ?? 0, baselineP99s[at + 1] ?? 0);
    return values.map((ms) => ms / atRest);
  });
  const factor = median(factors);
  report.check(
    factor <= maxSlowdown,
    `the median p99 during changes is at most ${maxSlowdown} times the baseline`,
    `x ${factor.toFixed(2)}`,
  );
}

/** Returns the given keys that still exist. */
async function findExistingKeys(ring: RingProcess, keys: readonly string[]): Promise<string[]> {
  const found: string[] = [];
  await runConcurrently(keys.length, 50, async (index) => {
    const key = keys[index] ?? '';
    const { client } = ring.node(index % ring.nodes.length);
    if ((await client.exists(key)) > 0) found.push(key);
  });
  return found;
}
