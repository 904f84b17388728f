/** The charts of request rates and latency over time. */
import uPlot from 'uplot';
import type { TrafficPoint } from '../api.ts';
import { byId } from './dom.ts';
import { type Format, formatMicroseconds, formatRate, formatTime, unknown } from './format.ts';

type Line = readonly [label: string, field: keyof TrafficPoint, colour: string];
type Draw = (points: readonly TrafficPoint[]) => void;

const heightPx = 180;
/** The time axis spans at least this long, even if the node has only just started. */
const minSpanSeconds = 30;

/** A line is interrupted where this many samples are missing, such as while the node was down. */
const maxMissingSamples = 4;

const linear: uPlot.Scale = { range: (_, _min, max) => [0, Math.max(1, max * 1.1)] };
/** Keeps the median readable next to spikes that are a thousand times higher. */
const logarithmic: uPlot.Scale = {
  distr: 3,
  range: (_, min, max) =>
    max > 0
      ? [10 ** Math.floor(Math.log10(min)), 10 ** Math.floor(Math.log10(max) + 1)]
      : [100, 10_000],
};

export function createCharts(): Draw {
  const charts = [
    createChart(byId('rates'), formatRate, linear, [
      ['Requests', 'requestsPerSecond', '--accent'],
      ['Errors', 'errorsPerSecond', '--bad'],
    ]),
    createChart(byId('latency'), formatMicroseconds, logarithmic, [
      ['p50', 'p50Us', '--teal'],
      ['p99', 'p99Us', '--accent'],
      ['p99.9', 'p999Us', '--violet'],
    ]),
  ];
  return (points) => {
    for (const draw of charts) draw(points);
  };
}

function createChart(
  parent: HTMLElement,
  format: Format,
  y: uPlot.Scale,
  lines: readonly Line[],
): Draw {
  const axis: uPlot.Axis = {
    stroke: themeColour('--muted'),
    font: `12px ${getComputedStyle(parent).fontFamily}`,
    grid: { stroke: themeColour('--line'), width: 1 },
    ticks: { show: false },
  };
  const options: uPlot.Options = {
    width: parent.clientWidth,
    height: heightPx,
    cursor: { y: false, drag: { x: false }, sync: { key: 'traffic' } },
    legend: { markers: { width: 0, fill: (_, series) => `var(${lines[series - 1]?.[2]})` } },
    scales: {
      x: {
        range: (_, min, max) =>
          max === null ? [null, null] : [Math.min(min, max - minSpanSeconds), max],
      },
      y,
    },
    axes: [
      { ...axis, size: 30, gap: 10, space: 80, values: (_, ticks) => ticks.map(formatSeconds) },
      {
        ...axis,
        size: 56,
        values: (_, ticks) => ticks.map(format),
        ...(y === logarithmic && { splits: powersOfTen, filter: (_, ticks) => ticks }),
      },
    ],
    series: [
      { label: 'Time', value: legendValue(formatSeconds) },
      ...lines.map(([label, , colour]) => ({
        label,
        width: 2,
        stroke: themeColour(colour),
        value: legendValue(format),
        points: { show: false, filter: isolatedPoints, fill: themeColour(colour), size: 5 },
      })),
    ],
  };
  const plot = new uPlot(options, [[], ...lines.map(() => [])], parent);
  const resize = (): void => plot.setSize({ width: parent.clientWidth, height: heightPx });
  new ResizeObserver(() => requestAnimationFrame(resize)).observe(parent);
  matchMedia('(prefers-color-scheme: dark)').addEventListener('change', () => plot.redraw());
  return (samples) => {
    const points = withGaps(samples);
    plot.setData([
      points.map(({ atMs }) => atMs / 1000),
      ...lines.map(([, field]) => points.map((point) => point[field] ?? null)),
    ]);
  };
}

function withGaps(points: readonly TrafficPoint[]): (Partial<TrafficPoint> & { atMs: number })[] {
  const intervals = points.map(({ atMs }, index) => atMs - (points[index - 1]?.atMs ?? atMs));
  const medianMs = intervals.toSorted((a, b) => a - b)[intervals.length >> 1] ?? 0;
  return points.flatMap((point, index) =>
    (intervals[index] ?? 0) > maxMissingSamples * medianMs
      ? [{ atMs: point.atMs - 1 }, point]
      : [point],
  );
}

function powersOfTen(_plot: uPlot, _axis: number, min: number, max: number): number[] {
  const length = Math.round(Math.log10(max / min)) + 1;
  return Array.from({ length }, (_, power) => min * 10 ** power);
}

const formatSeconds: Format = (seconds) => (seconds ? formatTime(seconds * 1000) : unknown);

function themeColour(name: string): () => string {
  return () => getComputedStyle(document.documentElement).getPropertyValue(name);
}

/** Shows the value under the cursor, or else the newest one. */
function legendValue(format: Format): uPlot.Series.Value {
  return (plot, value, series, index) => format(index === null ? plot.data[series]?.at(-1) : value);
}

/** A value between two idle intervals belongs to no line, so it needs a dot. */
function isolatedPoints(plot: uPlot, series: number): number[] {
  const values = plot.data[series] ?? [];
  const has = (index: number): boolean => typeof values[index] === 'number';
  return [...values.keys()].filter((index) => has(index) && !has(index - 1) && !has(index + 1));
}
