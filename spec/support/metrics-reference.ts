/** Generates the manual's metrics reference from the metric table. */
import { type Metric, metricPrefix } from '../../lib/server/monitoring/metric.ts';
import { legacyMetrics, metricGroups } from '../../lib/server/monitoring/metric-table.ts';

function row({ name, labels, type, field, help }: Metric): string {
  const series = metricPrefix + name + (labels === undefined ? '' : `{${labels.join(', ')}}`);
  return `| \`${series}\` | ${type} | ${field === undefined ? '' : `\`${field}\``} | ${help} |`;
}

export function metricsSection(): string {
  const header = '| metric | type | INFO field | description |\n| --- | --- | --- | --- |';
  return [...metricGroups, { title: 'Legacy names', metrics: legacyMetrics }]
    .map(({ title, metrics }) => `### ${title}\n\n${header}\n${metrics.map(row).join('\n')}`)
    .join('\n\n');
}
