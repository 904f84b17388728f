/**
 * Renders line charts as SVG. The output is deterministic, so the files can be committed.
 *
 * From top to bottom, a chart has a title, a legend (for several series), the mark labels, the
 * panels and their shared x axis. Series with the same name have the same colour in all panels. The
 * background follows the viewer's light or dark theme.
 */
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

const width = 800;
const left = 64;
const right = 770;
const legendTop = 48;
const rowHeight = 18;
const panelGap = 24;
const singlePanelHeight = 300;
const multiPanelHeight = 180;
/** The y axis extends to this multiple of the highest value. */
const headroom = 1.1;
const maxTicks = 8;
/** A conservative estimate of the average character width, in pixels. */
const letterWidth = 7.5;
/** These colours are legible on both light and dark backgrounds. */
const colours = ['#2f86d1', '#e07b28', '#2e9e77', '#c65b9b', '#9a8420', '#7d74d6'];

const style = `
  text { font: 12px system-ui, 'DejaVu Sans', sans-serif; fill: #333 }
  .title { font-size: 15px; font-weight: 600 }
  .ground { fill: #fff }
  .grid { stroke: #ddd }
  .mark { fill: #d33; fill-opacity: 0.15 }
  .line { fill: none; stroke-width: 2; stroke-linejoin: round; stroke-linecap: round }
  @media (prefers-color-scheme: dark) {
    text { fill: #ddd }
    .ground { fill: #161b22 }
    .grid { stroke: #3a414a }
    .mark { fill-opacity: 0.35 }
  }`;

export function renderChartSvg({ title, x, panels, marks = [] }: Chart): string {
  const series = panels.flatMap((panel) => panel.series);
  const xs = series.flatMap(({ points }) => points.map(([at]) => at));
  const xScale = createScale(x, Math.min(...xs), Math.max(...xs), [left, right]);
  const names = [...new Set(series.map(({ name }) => name))];
  const colourOf = (name: string): string => colours[names.indexOf(name) % colours.length] ?? '';

  const legend =
    names.length > 1 ? renderLegend(names, colourOf) : { parts: [], bottom: legendTop };
  const labels = markLabels(marks, xScale, legend.bottom);
  const top = labels.bottom - 6;
  const height = panels.length > 1 ? multiPanelHeight : singlePanelHeight;
  const bottom = top + panels.length * (height + panelGap) - panelGap;
  const dimensions = `width="${width}" height="${bottom + 52}"`;
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" ${dimensions} viewBox="0 0 ${width} ${bottom + 52}">`,
    `<title>${escapeXml(title)}</title>`,
    `<style>${style}\n</style>`,
    `<rect class="ground" ${dimensions}/>`,
    text(left, 26, title, 'class="title"'),
    ...legend.parts,
    ...labels.parts,
    ...marks.map((mark) => shade(mark, xScale, top, bottom)),
    ...panels.flatMap((panel, index) => {
      const panelTop = top + index * (height + panelGap);
      return renderPanel(panel, xScale, panelTop, panelTop + height, colourOf);
    }),
    ...xScale.ticks.map((tick) => text(xScale.at(tick), bottom + 18, formatTick(tick), middle)),
    text((left + right) / 2, bottom + 40, x.label, middle),
    '</svg>\n',
  ].join('\n');
}

/** SVG elements drawn above the panels, and the y coordinate at which they end. */
interface Rows {
  readonly parts: readonly string[];
  readonly bottom: number;
}

function renderLegend(names: readonly string[], colourOf: (name: string) => string): Rows {
  const columnWidth = Math.max(...names.map(({ length }) => length)) * letterWidth + 40;
  const columns = Math.max(1, Math.floor((right - left) / columnWidth));
  const parts = names.flatMap((name, index) => {
    const at = left + (index % columns) * columnWidth;
    const y = legendTop + Math.floor(index / columns) * rowHeight;
    return [line(colourOf(name), `M${at} ${y - 4}h16`), text(at + 22, y, name)];
  });
  return { parts, bottom: legendTop + Math.ceil(names.length / columns) * rowHeight };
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

const middle = 'text-anchor="middle"';

function text(x: number, y: number, content: string, attributes = ''): string {
  return `<text x="${formatPixels(x)}" y="${formatPixels(y)}" ${attributes}>${escapeXml(content)}</text>`;
}

function escapeXml(content: string): string {
  return content.replaceAll('&', '&amp;').replaceAll('<', '&lt;');
}

function line(colour: string, path: string, isDashed = false): string {
  const dashes = isDashed ? ' stroke-dasharray="6 8"' : '';
  return `<path class="line" stroke="${colour}"${dashes} d="${path}"/>`;
}

function formatPixels(pixels: number): string {
  return String(Math.round(pixels * 10) / 10);
}
