/**
 * Steady-state trials for high-churn data: keys that live for seconds, as in caches, sessions and
 * rate limiters, and queues that are filled and drained. Removed data must have no lasting cost, so
 * resource use and latency must stop growing by the third minute.
 */
import { RequestStream } from '../support/open-loop-load.ts';
import type { WorkloadClient } from '../support/steady-load.ts';
import {
  checkUsageIsStable,
  formatUsageRow,
  medianUsage,
  type ResourceUsage,
  sampleResourceUsage,
  usageTableHeader,
} from './resource-usage.ts';
import { sleep } from './sleep.ts';
import type { Trial, TrialOptions, TrialReport } from './trial.ts';
import type { TrialHarness } from './trial-harness.ts';

const defaultRate = 5000;
const ttlMs = 10_000;
/**
 * Limit on outstanding requests. A slow machine gets a lower rate, which the first column reports.
 */
const maxInFlight = 2000;
const sampleIntervalMs = 10_000;
/** Samples per minute. The third minute is compared with the last. */
const samplesPerMinute = 6;
const warmupSamples = 3 * samplesPerMinute;
const defaultMinutes = 10;
const value = 'x'.repeat(100);
/** Allowance for noise in p99 latency, on top of a 25% margin. */
const slackMs = 5;

interface Traffic {
  readonly name: string;
  readonly summary: string;
  readonly request: (client: WorkloadClient, index: number) => Promise<unknown>;
}

const shortLived: Traffic = {
  name: 'short-lived',
  summary: `new keys per second with a TTL of ${ttlMs / 1000} s`,
  request: (client, index) => client.call('SET', `short:${index}`, value, 'PX', `${ttlMs}`),
};

const queue: Traffic = {
  name: 'queue',
  summary: 'list items pushed and popped per second',
  request: async (client) => {
    await client.call('LPUSH', 'queue', value);
    await client.call('RPOP', 'queue');
  },
};

function createTrial({ name, summary, request }: Traffic, nodes: number): Trial {
  return {
    name: `${name}-${nodes}`,
    summary: `${defaultRate} ${summary}, ${nodes} nodes (--rate)`,

    async run(
      report: TrialReport,
      lab: TrialHarness,
      { minutes = defaultMinutes, rate = defaultRate }: TrialOptions,
    ) {
      const ring = await lab.start({ nodes });
      const clients = ring.nodes.map((node) => node.connect());
      const errors = new Map<string, number>();
      let latenciesMs: number[] = [];
      const send = async (index: number): Promise<void> => {
        const client = clients[index % nodes];
        const startMs = performance.now();
        if (client === undefined) return;
        await request(client, index).catch((error) =>
          errors.set(`${error}`, (errors.get(`${error}`) ?? 0) + 1),
        );
        latenciesMs.push(performance.now() - startMs);
      };
      const stream = new RequestStream(rate, send, maxInFlight);
      const rows: ResourceUsage[] = [];
      const p99Samples: number[] = [];
      let sentBefore = 0;
      console.log(usageTableHeader);
      while (rows.length < minutes * samplesPerMinute) {
        await sleep((rows.length + 1) * sampleIntervalMs - stream.nowMs);
        const row = await sampleResourceUsage(ring.nodes);
        rows.push(row);
        const p99Ms = computeP99(latenciesMs);
        p99Samples.push(p99Ms);
        latenciesMs = [];
        const sent = ((stream.sent - sentBefore) * 1000) / sampleIntervalMs;
        sentBefore = stream.sent;
        const moment = `${rows.length * 10} s, ${sent.toFixed(0)} per second, p99 ${p99Ms.toFixed(0)} ms`;
        console.log(formatUsageRow(moment, row));
      }
      await stream.stop();
      report.checkNone(
        `all ${stream.sent} requests succeed`,
        [...errors].map(([text, count]) => `${count} times ${text}`),
      );
      const third = rows.slice(warmupSamples - samplesPerMinute, warmupSamples);
      checkUsageIsStable(report, medianUsage(third), medianUsage(rows.slice(-samplesPerMinute)));
      // Use the best sample of each minute to filter out noise.
      const before = Math.min(...p99Samples.slice(warmupSamples - samplesPerMinute, warmupSamples));
      const after = Math.min(...p99Samples.slice(-samplesPerMinute));
      const found = `${before.toFixed(0)} -> ${after.toFixed(0)}`;
      report.check(after <= before * 1.25 + slackMs, 'p99 latency (ms) is stable', found);
      for (const client of clients) client.disconnect();
    },
  };
}

function computeP99(latenciesMs: readonly number[]): number {
  const sorted = latenciesMs.toSorted((a, b) => a - b);
  return sorted[Math.floor(sorted.length * 0.99)] ?? 0;
}

export const steadyStateTrials: readonly Trial[] = [
  ...[1, 3].map((nodes) => createTrial(shortLived, nodes)),
  ...[1, 3].map((nodes) => createTrial(queue, nodes)),
];
