/** Generates the manual's metrics reference from the metric table. */
import { type Metric, metricPrefix } from '../../lib/server/monitoring/metric.ts';
import { metricGroups } from '../../lib/server/monitoring/metric-table.ts';

function formatRow({ name, labels, type, field, help }: Metric): string {
  const series = metricPrefix + name + (labels === undefined ? '' : `{${labels.join(', ')}}`);
  return `| \`${series}\` | ${type} | ${field === undefined ? '' : `\`${field}\``} | ${help} |`;
}

/** Omits the legacy names, which the page derives from the INFO fields with one rule. */
export function metricsSection(): string {
  const header = '| Metric | Type | INFO field | Description |\n| --- | --- | --- | --- |';
  return metricGroups
    .map(({ title, metrics }) => `### ${title}\n\n${header}\n${metrics.map(formatRow).join('\n')}`)
    .join('\n\n');
}
