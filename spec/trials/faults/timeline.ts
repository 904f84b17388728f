/** Charts the throughput and p99 latency of a run in half-second buckets. */
import type { Chart, Point } from '../../../bench/chart.ts';
import type { Run } from './experiment.ts';
import type { Operation } from './history.ts';

const spanMs = 500;

export function timelineOf(title: string, { history, fromMs, toMs, struck }: Run): Chart {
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
        series: groups.map(({ name, asked }) => ({ name, points: answered(asked) })),
      },
      {
        y: { label: 'p99, ms', isLog: true },
        series: groups.map(({ name, asked }) => ({ name, points: waits(asked) })),
      },
    ],
    marks: [{ from: fromMs / 1000, to: toMs / 1000, label: 'fault and recovery' }],
  };
}

/** Returns successful replies per second, bucketed by completion time. */
function answered(asked: readonly Operation[]): readonly Point[] {
  const answers = asked.filter(({ outcome }) => outcome === 'ok');
  return bySpan(
    answers,
    ({ endMs }) => endMs,
    (span) => (span.length * 1000) / spanMs,
  );
}

/**
 * Returns p99 latency, bucketed by scheduled send time so that an outage appears when it happened.
 */
function waits(asked: readonly Operation[]): readonly Point[] {
  return bySpan(asked, ({ atMs }) => atMs, p99);
}

function bySpan(
  operations: readonly Operation[],
  msOf: (operation: Operation) => number,
  figureOf: (span: readonly Operation[]) => number,
): readonly Point[] {
  const spans: Operation[][] = [];
  for (const operation of operations) {
    const at = Math.floor(msOf(operation) / spanMs);
    while (spans.length <= at) spans.push([]);
    spans[at]?.push(operation);
  }
  return spans.map((span, at): Point => [(at * spanMs) / 1000, figureOf(span)]);
}

function p99(span: readonly Operation[]): number {
  const sorted = span.map(({ atMs, endMs }) => endMs - atMs).sort((a, b) => a - b);
  return sorted[Math.floor(sorted.length * 0.99)] ?? Number.NaN;
}
