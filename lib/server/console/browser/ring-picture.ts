/**
 * Draws the ring. The outer circle has an arc for each node, sized by its share of the data. The
 * inner circle divides the partitions by their health.
 */
import type { NodeReport, RingReport } from '../../../cluster/status/ring-report.ts';
import { type Content, html, svg, type Tone } from './dom.ts';
import { formatCount } from './format.ts';
import { nodeState } from './node-state.ts';

interface Circle {
  readonly radius: number;
  readonly width: number;
}

const outer: Circle = { radius: 88, width: 20 };
const inner: Circle = { radius: 68, width: 5 };
const labelRadius = 106;
const maxLabelLength = 11;
/** In a larger ring, the names would overlap, so only a few nodes that need attention have one. */
const maxLabels = 12;

export function ringPicture({ nodes, partitions }: RingReport): Content[] {
  const { total, underReplicated, unavailable } = partitions;
  const groups = [
    ['good', 'fully replicated', total - underReplicated],
    ['warning', 'under-replicated, with a quorum', underReplicated - unavailable],
    ['bad', 'without a quorum', unavailable],
  ] as const;
  const present = groups
    .filter(([, , count]) => count > 0)
    .map(([tone, label, count]) => ({ tone, count, text: `${formatCount(count)} ${label}` }));
  const picture = svg(
    'svg',
    { viewBox: '-175 -122 350 244', role: 'img', 'aria-label': nodes.map(describe).join(', ') },
    ...nodeArcs(nodes),
    ...divide(present, ({ count }) => count).map(([{ tone, text }, from, to]) =>
      arc(inner, from, to, tone, text),
    ),
    svg('text', { class: 'count', y: -8, 'text-anchor': 'middle' }, formatCount(total)),
    svg('text', { y: 15, 'text-anchor': 'middle' }, 'partitions'),
  );
  return [
    picture,
    html('ul', 'legend', ...present.map(({ tone, text }) => html('li', tone, text))),
  ];
}

function nodeArcs(nodes: readonly NodeReport[]): SVGElement[] {
  const gap = nodes.length === 1 ? 0 : Math.min(0.004, 0.06 / nodes.length);
  // A leaving node has no share, but should remain visible.
  const minShare = 0.25 / nodes.length;
  const byZone = nodes.toSorted((a, b) => a.zone.localeCompare(b.zone));
  let labelledAt = -1;
  return divide(byZone, ({ share }) => Math.max(share, minShare)).flatMap(([node, from, to]) => {
    const { tone } = nodeState(node);
    const middle = (from + to) / 2;
    const shape = arc(outer, from + gap, to - gap, tone, describe(node));
    const isCrowded = middle - labelledAt < 1 / maxLabels;
    if (nodes.length > maxLabels && (tone === 'good' || isCrowded)) return [shape];
    labelledAt = middle;
    return [shape, nameLabel(node.name, middle)];
  });
}

function describe(node: NodeReport): string {
  return `${node.name}: ${nodeState(node).label}`;
}

/** Gives each item its part of a circle. Positions are in turns, clockwise from the top. */
function divide<T>(
  items: readonly T[],
  sizeOf: (item: T) => number,
): [item: T, from: number, to: number][] {
  const total = items.reduce((sum, item) => sum + sizeOf(item), 0);
  let to = 0;
  return items.map((item) => {
    const from = to;
    to += sizeOf(item) / total;
    return [item, from, to];
  });
}

function arc(
  { radius, width }: Circle,
  from: number,
  to: number,
  tone: Tone,
  title: string,
): SVGElement {
  const attributes = {
    class: tone,
    r: radius,
    pathLength: 1,
    'stroke-width': width,
    'stroke-dasharray': to - from === 1 ? 'none' : `${to - from} 1`,
    transform: `rotate(${from * 360 - 90})`,
  };
  return svg('circle', attributes, svg('title', {}, title));
}

/** A long name keeps its end, which is usually what tells nodes apart. */
function nameLabel(name: string, turns: number): SVGElement {
  const x = Math.round(labelRadius * Math.sin(turns * 2 * Math.PI));
  const y = Math.round(-(labelRadius + 4) * Math.cos(turns * 2 * Math.PI));
  const anchor = Math.abs(x) < 10 ? 'middle' : x > 0 ? 'start' : 'end';
  const letters = [...name];
  const text =
    letters.length > maxLabelLength ? `…${letters.slice(2 - maxLabelLength).join('')}` : name;
  return svg('text', { x, y, 'text-anchor': anchor }, text);
}
