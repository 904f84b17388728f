/**
 * Wipes one disk in a ring with many keys and measures the rebuild time and its effect on client
 * latency. Then measures the startup time after a clean stop and after a kill.
 */
import { rmSync } from 'node:fs';
import { OpenLoopLoad } from '../support/open-loop-load.ts';
import { until } from '../support/ring-process.ts';
import { percentile, summarizeErrors, valueForKey } from '../support/steady-load.ts';
import { sleep } from './sleep.ts';
import { runConcurrently, type Trial, type TrialReport } from './trial.ts';
import type { TrialHarness } from './trial-harness.ts';

const keysCount = 1_000_000;
const batchSize = 50;
const load = { connections: 10, perSecond: 500, keysCount } as const;
const quietMs = 20_000;
const refillTimeoutMs = 900_000;
const rebuiltTimeoutMs = 60_000;
const maxStartupMs = 5000;

export const rebuildTrial: Trial = {
  name: 'refill',
  summary: `rebuilds one of three nodes with ${keysCount} keys, then times its restarts`,

  async run(report: TrialReport, lab: TrialHarness) {
    const ring = await lab.start({ nodes: 3 });
    await runConcurrently(keysCount / batchSize, 30, async (index, worker) => {
      const pairs = Array.from({ length: batchSize }, (_, at) => {
        const key = `old:${index * batchSize + at}`;
        return [key, valueForKey(key)];
      });
      await ring.node(worker % 3).client.mset(pairs.flat());
    });
    const latencyProbe = new OpenLoopLoad(ring.nodes.slice(0, 2), valueForKey, load);
    await sleep(quietMs / 2);
    const quietAtMs = latencyProbe.nowMs;
    await sleep(quietMs);
    const lostAtMs = latencyProbe.nowMs;
    const lost = ring.node(2);
    await lost.kill();
    rmSync(lost.dir, { recursive: true });
    await ring.restart(2);
    const hasAllRecords = async (): Promise<boolean> =>
      Number(await lost.info('records')) >= keysCount;
    await until('the node is rebuilt', hasAllRecords, refillTimeoutMs);
    await ring.waitUntilStable(refillTimeoutMs);
    const rebuiltAtMs = latencyProbe.nowMs;
    await latencyProbe.stop();
    const p99 = (fromMs: number, toMs: number): string => {
      const some = latencyProbe.samples.filter(({ atMs }) => atMs >= fromMs && atMs < toMs);
      return percentile(some, 0.99).toFixed(1);
    };
    const seconds = (rebuiltAtMs - lostAtMs) / 1000;
    const megabytes = Number(await lost.info('storage_bytes')) / 1e6;
    report.log(
      `rebuilt in ${seconds.toFixed(0)} s, ${Math.round(keysCount / seconds)} records and ` +
        `${(megabytes / seconds).toFixed(1)} MB per second; p99 ${p99(lostAtMs, rebuiltAtMs)} ` +
        `ms, ${p99(quietAtMs, lostAtMs)} ms before`,
    );
    report.checkNone(
      `all ${latencyProbe.samples.length} SETs and GETs succeed`,
      summarizeErrors(latencyProbe.samples),
    );

    for (const signal of ['SIGTERM', 'SIGKILL'] as const) {
      // Write first, or the state saved by the clean stop would still be valid after the kill.
      await lost.client.set('before', signal);
      await lost.kill(signal);
      const startMs = performance.now();
      await ring.restart(2);
      const startupMs = performance.now() - startMs;
      const rebuilding = await lost.info('trees_rebuilding');
      report.check(
        startupMs <= maxStartupMs && (signal === 'SIGKILL' || rebuilding === '0'),
        `serves within ${maxStartupMs / 1000} s after ${signal}`,
        `${inSeconds(startupMs)} s, ${rebuilding} Merkle trees to rebuild`,
      );
      const isRebuilt = async (): Promise<boolean> => (await lost.info('trees_rebuilding')) === '0';
      await until('the Merkle trees are rebuilt', isRebuilt, rebuiltTimeoutMs);
      report.log(`Merkle trees ready after ${inSeconds(performance.now() - startMs)} s`);
    }
  },
};

function inSeconds(ms: number): string {
  return (ms / 1000).toFixed(1);
}
