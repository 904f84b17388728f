/**
 * Writes benchmark results to `bench/results/` as Markdown with line charts. Comparisons,
 * per-command results and sustained loads each have one file, which the next run overwrites.
 */
import { renderBarChartSvg } from './bar-chart.ts';
import { type Chart, type Panel, renderChartSvg } from './chart.ts';
import {
  type CaseResult,
  type Column,
  type ComparisonOptions,
  columnTitles,
  comparisonHeader,
  comparisonRows,
  describeMethod,
  medianCells,
  ratioColumns,
} from './comparison.ts';
import type { LoadPacing } from './load.ts';
import type { Measurement } from './meter.ts';
import { type Picture, writeResults } from './results.ts';
import { type Timeline, windowSeconds } from './sustained.ts';
import { median, type Row } from './table.ts';
import { formatCaseTitle, paceValue } from './workloads.ts';

/** The measurements of one target, in ascending order of x. */
interface Line {
  readonly name: string;
  readonly points: readonly (readonly [x: number, rounds: readonly Measurement[]])[];
}

const paceLabels: Readonly<Record<LoadPacing['kind'], string>> = {
  closed: 'commands in flight per connection (P)',
  open: 'offered load (commands per second)',
};

/**
 * Writes the comparison report, with a chart for each workload and value size that was measured at
 * several pipeline depths or rates.
 */
export function reportComparison(
  findings: readonly CaseResult[],
  options: ComparisonOptions,
): void {
  const kinds = groupBy(findings, ({ item }) => `${item.workload.name} ${item.valueBytes} B`);
  const charts = kinds.flatMap(([title, found]) => {
    const lines = groupBy(found, ({ name }) => name).map(
      ([name, own]): Line => ({
        name,
        points: own.map(({ item, rounds }) => [paceValue(item.pace), rounds]),
      }),
    );
    const [first] = found;
    if (first === undefined || lines.every(({ points }) => points.length === 1)) return [];
    const x = { label: paceLabels[first.item.pace.kind], isLog: true };
    return [{ title, x, panels: panelsOf(lines, true) }];
  });
  write(
    'comparison',
    describeMethod(options),
    [comparisonHeader(options), ...comparisonRows(findings, options)],
    charts,
  );
}

export function reportCommands(
  name: 'commands' | 'core',
  findings: readonly CaseResult[],
  options: ComparisonOptions,
): void {
  const rows = [comparisonHeader(options), ...comparisonRows(findings, options)];
  const pictures = name === 'core' ? [drawRingCosts(findings)] : [];
  writeResults(name, rows, { method: describeMethod(options), pictures });
}

/** Compares the servers that keep three copies, for clients without a pipeline. */
function drawRingCosts(findings: readonly CaseResult[]): Picture {
  const labels = new Map([
    ['ring', 'Three nodes'],
    ['redis-replicas', 'Redis with two replicas and WAIT'],
  ]);
  const bars = findings.flatMap(({ item, name, rounds }) => {
    const series = labels.get(name);
    if (series === undefined || paceValue(item.pace) !== 1) return [];
    const value = median(rounds.map(({ cpuMicros }) => cpuMicros));
    return [{ group: item.workload.name, series, value }];
  });
  const title = 'CPU time per command';
  return { title, svg: renderBarChartSvg({ title, unit: 'µs', bars }) };
}

export function reportTimelines(timelines: readonly Timeline[]): void {
  const charts = groupBy(timelines, ({ item }) => formatCaseTitle(item)).map(([title, found]) => {
    const lines = found.map(
      ({ name, windows }): Line => ({
        name,
        points: windows.map((window, index) => [(index + 1) * windowSeconds, [window]]),
      }),
    );
    return { title, x: { label: 'seconds' }, panels: panelsOf(lines, false) };
  });
  const rows = timelines.map(
    ({ item, name, windows }): Row => [formatCaseTitle(item), name, ...medianCells(windows)],
  );
  const method = `Medians over windows of ${windowSeconds} s; the charts show every window.`;
  write('sustained', method, [['case', 'server', ...columnTitles], ...rows], charts);
}

/** Groups items by name, in order of first appearance. */
function groupBy<T>(
  items: readonly T[],
  nameOf: (item: T) => string,
): readonly (readonly [name: string, items: readonly T[]])[] {
  const names = [...new Set(items.map(nameOf))];
  return names.map((name) => [name, items.filter((item) => nameOf(item) === name)]);
}

/** Builds one panel per metric, omitting targets that have no value for it. */
function panelsOf(lines: readonly Line[], isLog: boolean): readonly Panel[] {
  return ratioColumns.flatMap((column) => {
    const series = lines
      .map(({ name, points }) => ({
        name,
        points: points.map(([x, rounds]) => [x, plottedValue(column, rounds)] as const),
      }))
      .filter(({ points }) => points.some(([, y]) => Number.isFinite(y)));
    return series.length === 0 ? [] : [{ y: { label: column.title, isLog }, series }];
  });
}

/**
 * Returns the median, or NaN if it is 0. A zero only means that the clock was too coarse, and
 * cannot be plotted on a log scale.
 */
function plottedValue({ read }: Column, rounds: readonly Measurement[]): number {
  return median(rounds.map(read)) || Number.NaN;
}

function write(name: string, method: string, rows: readonly Row[], charts: readonly Chart[]): void {
  const pictures = charts.map((chart) => ({ title: chart.title, svg: renderChartSvg(chart) }));
  writeResults(name, rows, { method, pictures });
}
