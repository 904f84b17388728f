/** Metrics of the links to other regions. A node without a `region` has none of them. */

import type { RegionReport } from '../../cluster/status/ring-report.ts';
import { type Metric, seconds } from './metric.ts';

function perRegion(
  name: string,
  help: string,
  read: (region: RegionReport) => number,
  type: Metric['type'] = 'gauge',
): Metric {
  return {
    ...{ name: `region_${name}`, type, help, labels: ['region'] },
    collect: ({ node }) => node?.regions?.others.map((region) => [read(region), region.name]),
  };
}

export const regionMetrics: readonly Metric[] = [
  perRegion('up', '1 while this node has a working link to the region.', ({ state }) =>
    Number(state !== 'unreachable' && state !== 'refused'),
  ),
  perRegion(
    'lag_seconds',
    "Age of the region's oldest acknowledged write that this region may lack.",
    ({ lagMs }) => lagMs / 1000,
  ),
  perRegion(
    'delivery_lag_seconds',
    'Age of the oldest write acknowledged here that the region may lack.',
    ({ deliveryLagMs }) => deliveryLagMs / 1000,
  ),
  perRegion(
    'backlog_bytes',
    "Size of this node's writes that the region has yet to store.",
    ({ backlogBytes }) => backlogBytes,
  ),
  perRegion(
    'gaps_total',
    "Times that this node's stream to the region needed a repair.",
    ({ gaps }) => gaps,
    'counter',
  ),
  perRegion(
    'repair_slots',
    "Slots that this node's running repair has yet to compare.",
    ({ repairSlots }) => repairSlots,
  ),
  perRegion(
    'clock_offset_seconds',
    "How far the region's clock is at least ahead, or behind if negative.",
    ({ clockOffsetMs }) => clockOffsetMs / 1000,
  ),
  {
    name: 'region_reaping_blocked_seconds',
    type: 'gauge',
    help: 'Time for which a failure in any region has stopped reaping.',
    collect: ({ node }) => seconds(node?.regions?.reapingBlockedMs),
  },
  {
    name: 'region_messages_dropped_total',
    type: 'counter',
    help: 'Published messages that another region has not confirmed.',
    collect: ({ node }) => node?.regions?.messagesDropped,
  },
];
