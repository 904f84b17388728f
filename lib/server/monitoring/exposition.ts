/** Renders a snapshot in the Prometheus text format. */
import type * as PromClient from 'prom-client';
import { type Metric, metricPrefix, type Series } from './metric.ts';
import { currentMetrics, legacyKeyspaceMetrics, legacyMetrics } from './metric-table.ts';
import type { Snapshot } from './snapshot.ts';

interface Sample {
  readonly metricName: string;
  readonly value: number;
  readonly labels: Readonly<Record<string, string | number>>;
}

/** prom-client is loaded on demand, because it adds about 40 ms to the startup time. */
export function loadPrometheusClient(): Promise<typeof PromClient> {
  return import('prom-client');
}

export async function renderMetrics(snapshot: Snapshot): Promise<{
  readonly type: string;
  readonly text: string;
}> {
  const { Registry } = await loadPrometheusClient();
  const registry = new Registry();
  const keyspaceMetrics = legacyKeyspaceMetrics(snapshot.node?.keyspace ?? []);
  for (const metric of [...currentMetrics, ...legacyMetrics, ...keyspaceMetrics]) {
    const collected = metric.collect(snapshot);
    if (collected === undefined) continue;
    const series: readonly Series[] = typeof collected === 'number' ? [[collected]] : collected;
    const values = series.flatMap((entry) => samplesOf(metric, entry));
    const family = {
      name: metricPrefix + metric.name,
      help: metric.help,
      type: metric.type,
      values,
    };
    // prom-client has no class for values that were counted elsewhere, but only needs `get`.
    registry.registerMetric({ name: family.name, get: async () => family } as never);
  }
  return { type: registry.contentType, text: await registry.metrics() };
}

function samplesOf(metric: Metric, [value, ...labelValues]: Series): Sample[] {
  const name = metricPrefix + metric.name;
  const labels = Object.fromEntries(
    (metric.labels ?? []).map((label, index) => [label, labelValues[index] ?? '']),
  );
  if (typeof value === 'number') return [{ metricName: name, value, labels }];
  // Empty buckets are included: `sum by (le)` is only correct if all series have the same bounds.
  const buckets = value.allBuckets().map(([atMostUs, count]) => ({
    metricName: `${name}_bucket`,
    value: count,
    labels: { ...labels, le: Number.isFinite(atMostUs) ? atMostUs / 1e6 : '+Inf' },
  }));
  return [
    ...buckets,
    { metricName: `${name}_sum`, value: value.sumMs / 1000, labels },
    { metricName: `${name}_count`, value: buckets.at(-1)?.value ?? 0, labels },
  ];
}
