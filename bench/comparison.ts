/**
 * Compares servers in interleaved rounds. Machine performance varies over time, so ratios are
 * computed within each round and their median is reported (README.md).
 */
import type { Measurement, Meter } from './meter.ts';
import { formatNumber, median, printRow, type Row } from './table.ts';
import { equivalentRedis, type Target, targetKind } from './targets.ts';
import { type BenchmarkCase, formatCaseTitle } from './workloads.ts';

/** A benchmark case and the servers to run it against. */
export interface CaseTargets {
  readonly item: BenchmarkCase;
  readonly targets: readonly Target[];
}

export interface ComparisonOptions {
  readonly rounds: number;
  readonly seconds: number;
  /** Name of the baseline server for ratios. If undefined, each server's `equivalentRedis`. */
  readonly baseline: string | undefined;
  /** Label of the build that is the baseline for the `CPU share` column. */
  readonly baselineBuild?: string | undefined;
  readonly hasCounters?: boolean;
}

/** The measurements of one case on one server, one per round. */
export interface CaseResult {
  readonly item: BenchmarkCase;
  readonly name: string;
  readonly rounds: readonly Measurement[];
}

export interface Column {
  readonly title: string;
  readonly digits: number;
  read(measurement: Measurement): number;
}

const throughput: Column = { title: 'ops/s', digits: 0, read: (m) => m.perSecond };
const p999: Column = { title: 'p99.9 ms', digits: 2, read: (m) => m.p999Ms };
const cpu: Column = { title: 'CPU us/op', digits: 2, read: (m) => m.cpuMicros };
const columns: readonly Column[] = [
  throughput,
  { title: 'p50 ms', digits: 2, read: (m) => m.p50Ms },
  { title: 'p99 ms', digits: 2, read: (m) => m.p99Ms },
  p999,
  cpu,
  { title: 'client us', digits: 2, read: (m) => m.clientMicros },
  { title: 'RSS MB', digits: 0, read: (m) => m.residentBytes / 1e6 },
];
const counterColumns: readonly Column[] = [
  { title: 'KB/op', digits: 2, read: (m) => m.allocatedBytes / 1000 },
  { title: 'frames/op', digits: 3, read: (m) => m.peerFrames },
];
export const ratioColumns: readonly Column[] = [throughput, p999, cpu];

export function medianCells(rounds: readonly Measurement[], shown = columns): Row {
  return shown.map(({ read, digits }) => formatNumber(median(rounds.map(read)), digits));
}

export const columnTitles = columns.map(({ title }) => title);

/** Runs all cases and prints the results of each as it completes. */
export async function compareServers(
  meter: Meter,
  matches: readonly CaseTargets[],
  options: ComparisonOptions,
): Promise<readonly CaseResult[]> {
  const results: CaseResult[] = [];
  console.log(describeMethod(options));
  printRow(comparisonHeader(options));
  for (const { item, targets } of matches) {
    const found = await measure(meter, { item, targets }, options);
    for (const row of comparisonRows(found, options)) printRow(row);
    results.push(...found);
  }
  return results;
}

async function measure(
  meter: Meter,
  { item, targets }: CaseTargets,
  { rounds, seconds }: ComparisonOptions,
): Promise<readonly CaseResult[]> {
  const found = targets.map(({ name }) => ({ item, name, rounds: [] as Measurement[] }));
  for (let round = 0; round < rounds; round += 1) {
    for (const [at, target] of targets.entries()) {
      found[at]?.rounds.push(await meter.measure(target, item, seconds));
    }
  }
  return found;
}

export function describeMethod({
  rounds,
  seconds,
  baseline = 'redis-aof, or to redis-replicas for a ring',
  baselineBuild,
}: ComparisonOptions): string {
  const share =
    baselineBuild === undefined ? '' : ` CPU share is relative to build ${baselineBuild}.`;
  return `Medians of ${rounds} rounds of ${seconds} s; x is the ratio to ${baseline}.${share}`;
}

export function comparisonHeader({ baselineBuild, hasCounters }: ComparisonOptions): Row {
  return [
    'case',
    'server',
    ...columnTitles,
    'x ops/s',
    'x p99.9',
    'x CPU',
    ...(baselineBuild === undefined ? [] : ['CPU share']),
    ...(hasCounters ? counterColumns.map(({ title }) => title) : []),
    'errors',
  ];
}

/** Formats the results of one or more cases as table rows. */
export function comparisonRows(
  results: readonly CaseResult[],
  { baseline, baselineBuild, hasCounters }: ComparisonOptions,
): readonly Row[] {
  return results.map(({ item, name, rounds }) => {
    const ratioTo = (server: string, { read }: Column): string => {
      const reference = results.find((other) => other.item === item && other.name === server);
      const inRounds = rounds.flatMap((own, round) => {
        const other = reference?.rounds[round];
        return other === undefined ? [] : [read(own) / read(other)];
      });
      return formatNumber(median(inRounds), 2);
    };
    return [
      formatCaseTitle(item),
      name,
      ...medianCells(rounds),
      ...ratioColumns.map((column) => ratioTo(baseline ?? equivalentRedis(name), column)),
      ...(baselineBuild === undefined
        ? []
        : [ratioTo(`${targetKind(name)}@${baselineBuild}`, cpu)]),
      ...(hasCounters ? medianCells(rounds, counterColumns) : []),
      String(rounds.reduce((sum, { errorsCount }) => sum + errorsCount, 0)),
    ];
  });
}
