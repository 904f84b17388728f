/** Renders groups of horizontal bars as SVG. Each bar is labelled with its value, so there is no axis. */
import {
  assignColours,
  formatPixels,
  left,
  letterWidth,
  renderDocument,
  renderLegend,
  right,
  text,
} from './svg.ts';

export interface BarChart {
  readonly title: string;
  readonly unit: string;
  /** Groups and series appear in the order of their first bar. */
  readonly bars: readonly Bar[];
}

export interface Bar {
  readonly group: string;
  readonly series: string;
  readonly value: number;
}

const barHeight = 14;
const barGap = 2;
const groupGap = 10;
const labelGap = 8;
const valueLabelWidth = 70;

export function renderBarChartSvg({ title, unit, bars }: BarChart): string {
  const names = [...new Set(bars.map(({ series }) => series))];
  const colourOf = assignColours(names);
  const legend = renderLegend(names, colourOf);
  const start = left + Math.max(0, ...bars.map(({ group }) => group.length)) * letterWidth;
  const longest = Math.max(Number.MIN_VALUE, ...bars.map(({ value }) => value));
  const parts = [...legend.parts];
  let top = legend.bottom;
  for (const [group, members] of Map.groupBy(bars, (bar) => bar.group)) {
    const middle = top + (members.length * (barHeight + barGap)) / 2;
    parts.push(text(start - labelGap, middle + 3, group, 'text-anchor="end"'));
    for (const { series, value } of members) {
      const length = (value / longest) * (right - valueLabelWidth - start);
      const size = `width="${formatPixels(length)}" height="${barHeight}"`;
      parts.push(
        `<rect x="${formatPixels(start)}" y="${top}" ${size} fill="${colourOf(series)}"/>`,
        text(start + length + labelGap, top + barHeight - 3, `${Math.round(value)} ${unit}`),
      );
      top += barHeight + barGap;
    }
    top += groupGap;
  }
  return renderDocument(title, top + groupGap, parts);
}
