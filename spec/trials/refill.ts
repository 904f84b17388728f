/**
 * Wipes one disk in a ring with many keys and measures the rebuild time and its effect on client
 * latency. Then measures the startup time after a clean stop and after a kill.
 */
import { rmSync } from 'node:fs';
import { OpenLoad } from '../support/open-load.ts';
import { until } from '../support/ring-process.ts';
import { contentOf, errorsOf, percentile } from '../support/steady-load.ts';
import type { Lab } from './lab.ts';
import { type Report, sleep, type Trial, times } from './trial.ts';

const keysCount = 1_000_000;
const keysTogether = 50;
const load = { connections: 10, perSecond: 500, keysCount } as const;
const quietMs = 20_000;
const refillTimeoutMs = 900_000;
const rebuiltTimeoutMs = 60_000;
const servesMsMax = 5000;

export const refill: Trial = {
  name: 'refill',
  summary: `rebuilds one of three nodes with ${keysCount} keys, then times its restarts`,

  async run(report: Report, lab: Lab) {
    const ring = await lab.start({ nodes: 3 });
    await times(keysCount / keysTogether, 30, async (index, worker) => {
      const pairs = Array.from({ length: keysTogether }, (_, at) => {
        const key = `old:${index * keysTogether + at}`;
        return [key, contentOf(key)];
      });
      await ring.node(worker % 3).client.mset(pairs.flat());
    });
    const clock = new OpenLoad(ring.nodes.slice(0, 2), contentOf, load);
    await sleep(quietMs / 2);
    const quietAtMs = clock.nowMs;
    await sleep(quietMs);
    const lostAtMs = clock.nowMs;
    const lost = ring.node(2);
    await lost.kill();
    rmSync(lost.dir, { recursive: true });
    await ring.restart(2);
    const isWhole = async (): Promise<boolean> => Number(await lost.info('records')) >= keysCount;
    await until('the node is rebuilt', isWhole, refillTimeoutMs);
    await ring.settled(refillTimeoutMs);
    const wholeAtMs = clock.nowMs;
    await clock.stop();
    const p99 = (fromMs: number, toMs: number): string => {
      const some = clock.samples.filter(({ atMs }) => atMs >= fromMs && atMs < toMs);
      return percentile(some, 0.99).toFixed(1);
    };
    const seconds = (wholeAtMs - lostAtMs) / 1000;
    const megabytes = Number(await lost.info('storage_bytes')) / 1e6;
    report.note(
      `rebuilt in ${seconds.toFixed(0)} s, ${Math.round(keysCount / seconds)} records and ` +
        `${(megabytes / seconds).toFixed(1)} MB per second; p99 ${p99(lostAtMs, wholeAtMs)} ` +
        `ms, ${p99(quietAtMs, lostAtMs)} ms before`,
    );
    report.none(`all ${clock.samples.length} SETs and GETs succeed`, errorsOf(clock.samples));

    for (const signal of ['SIGTERM', 'SIGKILL'] as const) {
      // Write first, or the state saved by the clean stop would still be valid after the kill.
      await lost.client.set('before', signal);
      await lost.kill(signal);
      const beganMs = performance.now();
      await ring.restart(2);
      const servesMs = performance.now() - beganMs;
      const rebuilding = await lost.info('trees_rebuilding');
      report.check(
        servesMs <= servesMsMax && (signal === 'SIGKILL' || rebuilding === '0'),
        `serves within ${servesMsMax / 1000} s after ${signal}`,
        `${inSeconds(servesMs)} s, ${rebuilding} Merkle trees to rebuild`,
      );
      const isRebuilt = async (): Promise<boolean> => (await lost.info('trees_rebuilding')) === '0';
      await until('the Merkle trees are rebuilt', isRebuilt, rebuiltTimeoutMs);
      report.note(`Merkle trees ready after ${inSeconds(performance.now() - beganMs)} s`);
    }
  },
};

function inSeconds(ms: number): string {
  return (ms / 1000).toFixed(1);
}
