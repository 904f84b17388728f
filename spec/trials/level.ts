/**
 * Steady-state trials for high-churn data: keys that live for seconds, as in caches, sessions and
 * rate limiters, and queues that are filled and drained. Removed data must have no lasting cost, so
 * resource use and latency must stop growing by the third minute.
 */
import { Stream } from '../support/open-load.ts';
import type { Connection } from '../support/steady-load.ts';
import type { Lab } from './lab.ts';
import { type Report, sleep, type Trial, type Wish } from './trial.ts';
import { checkLevel, lineOf, medianOf, type Vitals, vitalsHead, vitalsOf } from './vitals.ts';

const defaultRate = 5000;
const lifeMs = 10_000;
/**
 * Limit on outstanding requests. A slow machine gets a lower rate, which the first column reports.
 */
const openMost = 2000;
const lookEveryMs = 10_000;
/** Samples per minute. The third minute is compared with the last. */
const looksEach = 6;
const levelAfter = 3 * looksEach;
const defaultMinutes = 10;
const value = 'x'.repeat(100);
/** Allowance for noise in p99 latency, on top of a 25% margin. */
const slackMs = 5;

interface Traffic {
  readonly name: string;
  readonly summary: string;
  readonly ask: (client: Connection, index: number) => Promise<unknown>;
}

const shortLived: Traffic = {
  name: 'short-lived',
  summary: `new keys per second with a TTL of ${lifeMs / 1000} s`,
  ask: (client, index) => client.call('SET', `short:${index}`, value, 'PX', `${lifeMs}`),
};

const queue: Traffic = {
  name: 'queue',
  summary: 'list items pushed and popped per second',
  ask: async (client) => {
    await client.call('LPUSH', 'queue', value);
    await client.call('RPOP', 'queue');
  },
};

function lasting({ name, summary, ask }: Traffic, nodes: number): Trial {
  return {
    name: `${name}-${nodes}`,
    summary: `${defaultRate} ${summary}, ${nodes} nodes (--rate)`,

    async run(report: Report, lab: Lab, { minutes = defaultMinutes, rate = defaultRate }: Wish) {
      const ring = await lab.start({ nodes });
      const clients = ring.nodes.map((node) => node.connect());
      const errors = new Map<string, number>();
      let waitsMs: number[] = [];
      const send = async (index: number): Promise<void> => {
        const client = clients[index % nodes];
        const beganMs = performance.now();
        if (client === undefined) return;
        await ask(client, index).catch((error) =>
          errors.set(`${error}`, (errors.get(`${error}`) ?? 0) + 1),
        );
        waitsMs.push(performance.now() - beganMs);
      };
      const stream = new Stream(rate, send, openMost);
      const rows: Vitals[] = [];
      const slowMs: number[] = [];
      let sentBefore = 0;
      console.log(vitalsHead);
      while (rows.length < minutes * looksEach) {
        await sleep((rows.length + 1) * lookEveryMs - stream.nowMs);
        const row = await vitalsOf(ring.nodes);
        rows.push(row);
        const p99Ms = slowestOf(waitsMs);
        slowMs.push(p99Ms);
        waitsMs = [];
        const sent = ((stream.sent - sentBefore) * 1000) / lookEveryMs;
        sentBefore = stream.sent;
        const moment = `${rows.length * 10} s, ${sent.toFixed(0)} per second, p99 ${p99Ms.toFixed(0)} ms`;
        console.log(lineOf(moment, row));
      }
      await stream.stop();
      report.none(
        `all ${stream.sent} requests succeed`,
        [...errors].map(([text, count]) => `${count} times ${text}`),
      );
      const third = rows.slice(levelAfter - looksEach, levelAfter);
      checkLevel(report, medianOf(third), medianOf(rows.slice(-looksEach)));
      // Use the best sample of each minute to filter out noise.
      const before = Math.min(...slowMs.slice(levelAfter - looksEach, levelAfter));
      const after = Math.min(...slowMs.slice(-looksEach));
      const found = `${before.toFixed(0)} -> ${after.toFixed(0)}`;
      report.check(after <= before * 1.25 + slackMs, 'p99 latency (ms) is stable', found);
      for (const client of clients) client.disconnect();
    },
  };
}

function slowestOf(waitsMs: readonly number[]): number {
  const sorted = waitsMs.toSorted((a, b) => a - b);
  return sorted[Math.floor(sorted.length * 0.99)] ?? 0;
}

export const levelTrials: readonly Trial[] = [
  ...[1, 3].map((nodes) => lasting(shortLived, nodes)),
  ...[1, 3].map((nodes) => lasting(queue, nodes)),
];
