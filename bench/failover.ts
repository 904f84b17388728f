/**
 * Measures the latency of an open-loop mix while one server fails: on a ring in strict and in
 * default mode, and on Redis with two replicas and three Sentinels.
 *
 *   npm run bench:failover -- [--rate n,...] [--nodes n] [--warm-up n] [--report]
 *                             [strict | default | sentinel ...]
 *
 * --warm-up first sends n requests at full speed. Without it, the faults hit processes that are
 * still compiling their code.
 * --report writes bench/results/failover.md, and a chart of the first rate.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import { RequestStream } from '../spec/support/open-loop-load.ts';
import { parseOptions } from '../spec/support/script-options.ts';
import { type Point, renderChartSvg, type Series } from './chart.ts';
import { type FailoverTarget, faultNames, startFailoverTarget } from './failover-targets.ts';
import { parsePositive } from './options.ts';
import { ResultTable, reportOption } from './results.ts';

const { values, positionals } = parseOptions(
  import.meta.url,
  {
    nodes: { type: 'string', default: '5' },
    rate: { type: 'string', default: '500' },
    ...reportOption,
    'warm-up': { type: 'string', default: '0' },
  },
  true,
);
const [leadInMs, faultMs, periodMs, bucketMs] = [10_000, 4000, 12_000, 250];
/** Length of the baseline window before the first fault. High latency there indicates overload. */
const controlMs = 5000;
const keys = 200;
const script = "return redis.call('INCR', KEYS[1])";

interface Sample {
  /** From the first fault. */
  readonly atMs: number;
  readonly ms: number;
  readonly hasFailed: boolean;
}

function commandAt(index: number): readonly [string, ...string[]] {
  const key = Math.floor(Math.random() * keys);
  const commands = [
    ['GET', `s${key}`],
    ['SET', `s${key}`, 'value'],
    ['INCR', `c${key}`],
    ['HGET', `h${key}`, 'f'],
    ['HSET', `h${key}`, 'f', `${index}`],
    ['EVAL', script, '1', `e${key}`],
  ] as const;
  return commands[index % commands.length] ?? commands[0];
}

async function warmUp(clients: FailoverTarget['clients']): Promise<void> {
  let sent = 0;
  await Promise.all(
    clients.map(async (client) => {
      while (sent < Number(values['warm-up'])) await client.call(...commandAt(sent++));
    }),
  );
}

async function measure(
  { clients, inject }: FailoverTarget,
  rate: number,
): Promise<readonly Sample[]> {
  await warmUp(clients);
  const samples: Sample[] = [];
  const stream: RequestStream = new RequestStream(rate, async (index, dueMs) => {
    const reply = clients[Math.floor(Math.random() * clients.length)]?.call(...commandAt(index));
    const [{ status }] = await Promise.allSettled([reply]);
    samples.push({
      atMs: dueMs - leadInMs,
      ms: stream.nowMs - dueMs,
      hasFailed: status === 'rejected',
    });
  });
  const reach = (ms: number): Promise<void> => sleep(Math.max(0, leadInMs + ms - stream.nowMs));
  try {
    for (const [at, fault] of faultNames.entries()) {
      await reach(at * periodMs);
      const undo = await inject(fault);
      await reach(at * periodMs + faultMs);
      await undo();
    }
    await reach(faultNames.length * periodMs);
  } finally {
    await stream.stop();
  }
  return samples;
}

function summarize(
  samples: readonly Sample[],
  fromMs: number,
  forMs: number,
): { p999: number; errors: number } {
  const within = samples.filter(({ atMs }) => atMs >= fromMs && atMs < fromMs + forMs);
  const sorted = within.map(({ ms }) => ms).sort((a, b) => a - b);
  return {
    p999: sorted[Math.floor(0.999 * sorted.length)] ?? Number.NaN,
    errors: within.filter(({ hasFailed }) => hasFailed).length,
  };
}

const rates = values.rate.split(',').map((rate) => parsePositive('rate', rate));
const table = new ResultTable('failover', [
  'Target',
  'Requests/s',
  'no fault',
  ...faultNames,
  'Errors',
]);
const series: Series[] = [];
for (const rate of rates) {
  for (const name of positionals.length > 0 ? positionals : ['strict', 'default', 'sentinel']) {
    const target = await startFailoverTarget(name, Number(values.nodes));
    const samples = await measure(target, rate).finally(target.close);
    // Each window starts early, to include the requests that were in flight.
    const windows = [
      summarize(samples, -controlMs - bucketMs, controlMs),
      ...faultNames.map((_, at) => summarize(samples, at * periodMs - bucketMs, periodMs)),
    ];
    const errors = windows.reduce((sum, window) => sum + window.errors, 0);
    table.add(name, rate, ...windows.map(({ p999 }) => `${Math.round(p999)} ms`), errors);
    if (rate !== rates[0]) continue;
    const points: Point[] = [];
    for (let ms = -2000; ms < faultNames.length * periodMs; ms += bucketMs)
      points.push([ms / 1000, summarize(samples, ms, bucketMs).p999]);
    series.push({ name, points });
  }
}
const title = 'Slowest request';
const marks = faultNames.map((label, at) => ({
  label,
  from: (at * periodMs) / 1000,
  to: (at * periodMs + faultMs) / 1000,
}));
const panels = [{ y: { label: 'Milliseconds', isLog: true }, series }];
table.finish(values, {
  method: `Each cell gives the p99.9 over ${periodMs / 1000} s, which start with a fault of ${faultMs / 1000} s. The column without a fault covers the ${controlMs / 1000} s before the first one.`,
  pictures: [{ title, svg: renderChartSvg({ title, x: { label: 'Seconds' }, panels, marks }) }],
});
