/** The totals, the node table and the slow log. */

import { isResponding, totalTransfer } from '../../../cluster/status/health-core.ts';
import type {
  NodeReport,
  RegionReport,
  RegionsReport,
} from '../../../cluster/status/ring-report.ts';
import type { ConsoleState, SlowLogRow, TrafficPoint } from '../api.ts';
import { type Column, type Content, html, type Tone, table } from './dom.ts';
import {
  formatBytes,
  formatCount,
  formatDateTime,
  formatMicroseconds,
  formatRate,
  unknown,
} from './format.ts';
import { nodeState } from './node-state.ts';

export function totals({ report }: ConsoleState, latest: TrafficPoint | undefined): Content[] {
  const { nodes, partitions } = report;
  const up = nodes.filter(isResponding).length;
  const hints = nodes.reduce((sum, { vitals }) => sum + (vitals?.hints ?? 0), 0);
  const { done, total } = totalTransfer(report);
  return [
    tile('Nodes up', `${up} of ${nodes.length}`, up < nodes.length ? 'bad' : ''),
    backlogTile('Under-replicated', partitions.underReplicated, 'warning'),
    backlogTile('Pending hints', hints, 'warning'),
    backlogTile('Pending transfers', total - done, 'accent'),
    tile('Requests/s', formatRate(latest?.requestsPerSecond)),
    tile('p99.9 latency', formatMicroseconds(latest?.p999Us)),
  ];
}

function tile(title: string, value: string, tone: Tone = ''): HTMLElement {
  return html('div', 'card', html('dt', 'muted', title), html('dd', `total ${tone}`, value));
}

function backlogTile(title: string, count: number, tone: Tone): HTMLElement {
  return tile(title, formatCount(count), count > 0 ? tone : '');
}

/** Nodes that need attention come first, so that they are visible in a large ring. */
export function nodeTable({ report, traffic }: ConsoleState): Content {
  const columns: Column<NodeReport>[] = [
    ['Node', 'wide node', nameAndAddress],
    ['State', 'state', stateBadge],
    ['Zone', 'name', ({ zone }) => zone || unknown],
    ['Version', '', ({ vitals }) => vitals?.version ?? unknown],
    ['Share', 'number', ({ share }) => `${(share * 100).toFixed(1)}%`],
    ['Size', 'number', ({ vitals }) => formatBytes(vitals?.storageBytes)],
    ['Requests/s', 'number', ({ id }) => formatRate(traffic?.rates[id])],
    ['Hints', 'number', ({ vitals }) => formatCount(vitals?.hints)],
    [
      'Transfers',
      'number',
      ({ transfer: { done, total } }) => (total > 0 ? `${done} of ${total}` : unknown),
    ],
  ];
  if (report.nodes.some(({ vitals }) => vitals?.elections)) {
    columns.push(
      ['Term', 'number', ({ vitals }) => formatCount(vitals?.term)],
      ['Elections', 'number', ({ vitals }) => formatCount(vitals?.elections)],
      ['Incomplete', 'number', ({ vitals }) => formatCount(vitals?.incompleteLoads)],
    );
  }
  const rank = (node: NodeReport): number => Number(nodeState(node).tone === 'good');
  return table(
    columns,
    report.nodes.toSorted((a, b) => rank(a) - rank(b)),
  );
}

function nameAndAddress({ name, host, port }: NodeReport): Content {
  const address =
    host === '' ? `port ${port}` : `${host.includes(':') ? `[${host}]` : host}:${port}`;
  return html('div', '', html('strong', '', name), html('small', 'muted', address));
}

function stateBadge(node: NodeReport): Content {
  const { label, tone } = nodeState(node);
  return html('span', `badge ${tone}`, label);
}

const regionTones: { readonly [State in RegionReport['state']]: Tone } = {
  streaming: 'good',
  joining: 'accent',
  repairing: 'warning',
  unreachable: 'bad',
  refused: 'bad',
};

export function regionPanel(regions: RegionsReport): Content[] {
  const { detail, name, others, reapingBlocker, state } = regions;
  const formatMs = (ms: number): string =>
    (ms < 0 ? '−' : '') + formatMicroseconds(Math.abs(ms) * 1000);
  const columns: Column<RegionReport>[] = [
    [
      'Region',
      'wide node',
      (one) => html('div', '', html('strong', '', one.name), html('small', 'muted', one.detail)),
    ],
    ['State', 'state', (one) => html('span', `badge ${regionTones[one.state]}`, one.state)],
    ['Lag', 'number', ({ lagMs }) => formatMs(lagMs)],
    ['Delivery lag', 'number', ({ deliveryLagMs }) => formatMs(deliveryLagMs)],
    ['Backlog', 'number', ({ backlogBytes }) => formatBytes(backlogBytes)],
    ['Round trip', 'number', ({ roundTripMs }) => formatMs(roundTripMs)],
    ['Clock offset', 'number', ({ clockOffsetMs }) => formatMs(clockOffsetMs)],
  ];
  const own = `This is region ${name} (${state})${detail && `: ${detail}`}.`;
  const note = reapingBlocker === '' ? own : `${own} Reaping is blocked: ${reapingBlocker}.`;
  return [html('p', 'muted', note), others.length === 0 ? '' : table(columns, others)];
}

export function trafficNote({ report: { nodes }, traffic }: ConsoleState): string {
  if (traffic === null) return 'This user may not run INFO.';
  const covered = nodes.filter(({ id }) => id in traffic.rates).length;
  if (covered === 0) return 'Collecting the first samples…';
  return covered === nodes.length ? 'All nodes' : `${covered} of ${nodes.length} nodes reporting`;
}

const slowLogColumns: readonly Column<SlowLogRow>[] = [
  ['Time', '', ({ atSeconds }) => formatDateTime(atSeconds * 1000)],
  ['Node', 'name', ({ node }) => node],
  ['Duration', 'number', ({ durationUs }) => formatMicroseconds(durationUs)],
  ['Command', 'wide', ({ command }) => html('code', '', command)],
  ['Client', 'wide muted', ({ client }) => client],
];

export function slowLogTable({ slowLog }: ConsoleState): Content {
  if (slowLog === null) return html('p', 'muted', 'This user may not run SLOWLOG GET.');
  if (slowLog.length === 0) return html('p', 'muted', 'No slow requests have been logged.');
  return table(slowLogColumns, slowLog);
}
