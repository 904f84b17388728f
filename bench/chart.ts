/**
 * Renders line charts as SVG. The output is deterministic, so the files can be committed.
 *
 * From top to bottom, a chart has a title, a legend (for several series), the mark labels, the
 * panels and their shared x axis. Series with the same name have the same colour in all panels. The
 * background follows the viewer's light or dark theme.
 */
import {
  assignColours,
  formatPixels,
  left,
  letterWidth,
  line,
  middle,
  type Rows,
  renderDocument,
  renderLegend,
  right,
  rowHeight,
  text,
} from './svg.ts';

export interface Chart {
  readonly title: string;
  readonly x: Axis;
  readonly panels: readonly Panel[];
  /** Intervals to shade across all panels, such as injected faults, in ascending order. */
  readonly marks?: readonly ChartMark[];
}

export interface Axis {
  readonly label: string;
  /** Use a logarithmic scale, which requires positive values. A linear y axis starts at 0. */
  readonly isLog?: boolean;
}

export interface Panel {
  readonly y: Axis;
  readonly series: readonly Series[];
}

export interface Series {
  readonly name: string;
  /** At least one point, sorted by x. A NaN y value leaves a gap in the line. */
  readonly points: readonly Point[];
  /** Draws a dashed line, so that an overlapping series stays visible. */
  readonly isDashed?: boolean;
}

export type Point = readonly [x: number, y: number];

/** An interval on the x axis, or a single point if `from` equals `to`. */
export interface ChartMark {
  readonly from: number;
  readonly to: number;
  readonly label: string;
}

const panelGap = 24;
const singlePanelHeight = 300;
const multiPanelHeight = 180;
/** The y axis extends to this multiple of the highest value. */
const headroom = 1.1;
const maxTicks = 8;

export function renderChartSvg({ title, x, panels, marks = [] }: Chart): string {
  const series = panels.flatMap((panel) => panel.series);
  const xs = series.flatMap(({ points }) => points.map(([at]) => at));
  const xScale = createScale(x, Math.min(...xs), Math.max(...xs), [left, right]);
  const names = [...new Set(series.map(({ name }) => name))];
  const colourOf = assignColours(names);
  const legend = renderLegend(names, colourOf);
  const labels = markLabels(marks, xScale, legend.bottom);
  const top = labels.bottom - 6;
  const height = panels.length > 1 ? multiPanelHeight : singlePanelHeight;
  const bottom = top + panels.length * (height + panelGap) - panelGap;
  return renderDocument(title, bottom + 52, [
    ...legend.parts,
    ...labels.parts,
    ...marks.map((mark) => shade(mark, xScale, top, bottom)),
    ...panels.flatMap((panel, index) => {
      const panelTop = top + index * (height + panelGap);
      return renderPanel(panel, xScale, panelTop, panelTop + height, colourOf);
    }),
    ...xScale.ticks.map((tick) => text(xScale.at(tick), bottom + 18, formatTick(tick), middle)),
    text((left + right) / 2, bottom + 40, x.label, middle),
  ]);
}

/** Places each label above its mark, in the first row where it overlaps no other label. */
function markLabels(marks: readonly ChartMark[], xScale: Scale, top: number): Rows {
  const ends: number[] = [];
  const parts = marks.map(({ from, to, label }) => {
    const half = (label.length * letterWidth) / 2;
    const over = (xScale.at(from) + xScale.at(to)) / 2;
    const at = Math.max(left + half, Math.min(right - half, over));
    const free = ends.findIndex((end) => end < at - half);
    const row = free === -1 ? ends.length : free;
    ends[row] = at + half;
    return text(at, top + row * rowHeight, label, middle);
  });
  return { parts, bottom: top + ends.length * rowHeight };
}

function shade({ from, to }: ChartMark, xScale: Scale, top: number, bottom: number): string {
  const [start, end] = [xScale.at(from), xScale.at(to)];
  const size = `width="${formatPixels(Math.max(2, end - start))}" height="${bottom - top}"`;
  return `<rect class="mark" x="${formatPixels(start)}" y="${top}" ${size}/>`;
}

function renderPanel(
  { y, series }: Panel,
  xScale: Scale,
  top: number,
  bottom: number,
  colourOf: (name: string) => string,
): readonly string[] {
  const ys = series.flatMap(({ points }) => points.map(([, at]) => at)).filter(Number.isFinite);
  const low = y.isLog ? Math.min(...ys) : Math.min(0, ...ys);
  const yScale = createScale(y, low, Math.max(...ys) * headroom, [bottom, top]);
  const rotated = `${middle} transform="rotate(-90 16 ${(top + bottom) / 2})"`;
  return [
    ...yScale.ticks.flatMap((tick) => {
      const at = yScale.at(tick);
      const grid = `<path class="grid" d="M${left} ${formatPixels(at)}H${right}"/>`;
      return [grid, text(left - 8, at + 4, formatTick(tick), 'text-anchor="end"')];
    }),
    text(16, (top + bottom) / 2, y.label, rotated),
    ...series.map(({ name, points, isDashed }) =>
      line(colourOf(name), pathOf(points, xScale, yScale), isDashed),
    ),
  ];
}

/** Each segment starts with a zero-length line, so that an isolated point is drawn as a dot. */
function pathOf(points: readonly Point[], xScale: Scale, yScale: Scale): string {
  let isOpen = false;
  return points
    .map(([x, y]) => {
      const position = `${formatPixels(xScale.at(x))} ${formatPixels(yScale.at(y))}`;
      const wasOpen = isOpen;
      isOpen = Number.isFinite(y);
      if (!isOpen) return '';
      return wasOpen ? `L${position}` : `M${position}L${position}`;
    })
    .join('');
}

interface Scale {
  readonly ticks: readonly number[];
  /** Maps a value to its pixel coordinate. */
  at(value: number): number;
}

function createScale(
  { isLog = false }: Axis,
  low: number,
  high: number,
  [start, end]: readonly [number, number],
): Scale {
  const transform = isLog ? Math.log10 : (value: number): number => value;
  const span = transform(high) - transform(low) || 1;
  return {
    ticks: axisTicks(low, high, isLog),
    at: (value) => start + ((transform(value) - transform(low)) / span) * (end - start),
  };
}

/**
 * Returns round tick values from `low` to `high`: 1, 2 and 5 times powers of ten on a log scale,
 * otherwise multiples of one such step.
 */
export function axisTicks(low: number, high: number, isLog: boolean): readonly number[] {
  if (isLog) {
    const factors = high / low > 1000 ? [1] : [1, 2, 5];
    const powers = integersBetween(Math.log10(low) - 1, Math.log10(high));
    const ticks = powers.flatMap((power) => factors.map((factor) => rounded(factor * 10 ** power)));
    const inside = ticks.filter((tick) => tick >= low && tick <= high);
    if (inside.length > 2) return inside;
  }
  const least = (high - low || 1) / maxTicks;
  const power = 10 ** Math.floor(Math.log10(least));
  const step = power * ([1, 2, 5].find((factor) => factor * power >= least) ?? 10);
  return integersBetween(low / step, high / step).map((count) => rounded(count * step));
}

function integersBetween(from: number, to: number): readonly number[] {
  const first = Math.ceil(from);
  return Array.from({ length: Math.floor(to) - first + 1 }, (_, index) => first + index);
}

function rounded(value: number): number {
  return Number(value.toPrecision(12));
}

function formatTick(tick: number): string {
  if (tick >= 1e6) return `${rounded(tick / 1e6)}M`;
  return tick >= 1e3 ? `${rounded(tick / 1e3)}k` : String(tick);
}
