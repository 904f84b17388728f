/** Charts the throughput and p99 latency of a run in half-second buckets. */
import type { Chart, Point } from '../../../bench/chart.ts';
import type { FaultRun } from './experiment.ts';
import type { Operation } from './history.ts';

const bucketMs = 500;

export function createTimelineChart(
  title: string,
  { history, fromMs, toMs, struck }: FaultRun,
): Chart {
  const groups = [
    { name: 'clients of faulty nodes', isIn: (node: number) => struck.includes(node) },
    { name: 'clients of healthy nodes', isIn: (node: number) => !struck.includes(node) },
  ]
    .map(({ name, isIn }) => ({ name, asked: history.filter(({ node }) => isIn(node)) }))
    .filter(({ asked }) => asked.length > 0);
  return {
    title,
    x: { label: 'seconds' },
    panels: [
      {
        y: { label: 'replies per second' },
        series: groups.map(({ name, asked }) => ({ name, points: throughputPoints(asked) })),
      },
      {
        y: { label: 'p99, ms', isLog: true },
        series: groups.map(({ name, asked }) => ({ name, points: latencyPoints(asked) })),
      },
    ],
    marks: [{ from: fromMs / 1000, to: toMs / 1000, label: 'fault and recovery' }],
  };
}

/** Returns successful replies per second, bucketed by completion time. */
function throughputPoints(asked: readonly Operation[]): readonly Point[] {
  const successes = asked.filter(({ outcome }) => outcome === 'ok');
  return aggregateBuckets(
    successes,
    ({ endMs }) => endMs,
    (span) => (span.length * 1000) / bucketMs,
  );
}

/**
 * Returns p99 latency, bucketed by scheduled send time so that an outage appears when it happened.
 */
function latencyPoints(asked: readonly Operation[]): readonly Point[] {
  return aggregateBuckets(asked, ({ atMs }) => atMs, p99);
}

function aggregateBuckets(
  operations: readonly Operation[],
  msOf: (operation: Operation) => number,
  figureOf: (span: readonly Operation[]) => number,
): readonly Point[] {
  const spans: Operation[][] = [];
  for (const operation of operations) {
    const at = Math.floor(msOf(operation) / bucketMs);
    while (spans.length <= at) spans.push([]);
    spans[at]?.push(operation);
  }
  return spans.map((span, at): Point => [(at * bucketMs) / 1000, figureOf(span)]);
}

function p99(span: readonly Operation[]): number {
  const sorted = span.map(({ atMs, endMs }) => endMs - atMs).sort((a, b) => a - b);
  return sorted[Math.floor(sorted.length * 0.99)] ?? Number.NaN;
}
