/**
 * Compares servers in interleaved rounds. Machine performance varies over time, so ratios are
 * computed within each round and their median is reported (README.md).
 */
import type { Measurement, Meter } from './meter.ts';
import { median, printRow, type Row, shown } from './table.ts';
import type { Target } from './targets.ts';
import { type Case, titleOf } from './workloads.ts';

/** A benchmark case and the servers to run it against. */
export interface Match {
  readonly item: Case;
  readonly targets: readonly Target[];
}

export interface ComparisonOptions {
  readonly rounds: number;
  readonly seconds: number;
  /** Name of the server that is the baseline for ratios. */
  readonly over: string;
}

/** The measurements of one case on one server, one per round. */
export interface Finding {
  readonly item: Case;
  readonly name: string;
  readonly rounds: readonly Measurement[];
}

export interface Column {
  readonly title: string;
  readonly digits: number;
  read(measurement: Measurement): number;
}

const throughput: Column = { title: 'ops/s', digits: 0, read: (m) => m.perSecond };
const slowest: Column = { title: 'p99.9 ms', digits: 2, read: (m) => m.p999Ms };
const cpu: Column = { title: 'CPU us/op', digits: 2, read: (m) => m.cpuMicros };
const columns: readonly Column[] = [
  throughput,
  { title: 'p50 ms', digits: 2, read: (m) => m.p50Ms },
  { title: 'p99 ms', digits: 2, read: (m) => m.p99Ms },
  slowest,
  cpu,
  { title: 'client us', digits: 2, read: (m) => m.clientMicros },
  { title: 'RSS MB', digits: 0, read: (m) => m.residentBytes / 1e6 },
];
export const compared: readonly Column[] = [throughput, slowest, cpu];

export function figuresOf(rounds: readonly Measurement[]): Row {
  return columns.map(({ read, digits }) => shown(median(rounds.map(read)), digits));
}

export const figureTitles = columns.map(({ title }) => title);

/** Runs all cases and prints the results of each as it completes. */
export async function compare(
  meter: Meter,
  matches: readonly Match[],
  options: ComparisonOptions,
): Promise<readonly Finding[]> {
  const findings: Finding[] = [];
  console.log(`x: median of the per-round ratios to ${options.over}`);
  printRow(header);
  for (const { item, targets } of matches) {
    const found = await measure(meter, { item, targets }, options);
    for (const row of rowsOf(found, options)) printRow(row);
    findings.push(...found);
  }
  return findings;
}

async function measure(
  meter: Meter,
  { item, targets }: Match,
  { rounds, seconds }: ComparisonOptions,
): Promise<readonly Finding[]> {
  const found = targets.map(({ name }) => ({ item, name, rounds: [] as Measurement[] }));
  for (let round = 0; round < rounds; round += 1) {
    for (const [at, target] of targets.entries()) {
      found[at]?.rounds.push(await meter.measure(target, item, seconds));
    }
  }
  return found;
}

export const header: Row = ['case', 'server', ...figureTitles, 'x ops/s', 'x p99.9', 'x CPU'];

/** Formats the results of one or more cases as table rows. */
export function rowsOf(findings: readonly Finding[], { over }: ComparisonOptions): readonly Row[] {
  return findings.map(({ item, name, rounds }) => {
    const reference = findings.find((other) => other.item === item && other.name === over);
    const ratios = compared.map(({ read }) => {
      const inRounds = rounds.flatMap((own, round) => {
        const other = reference?.rounds[round];
        return other === undefined ? [] : [read(own) / read(other)];
      });
      return shown(median(inRounds), 2);
    });
    return [titleOf(item), name, ...figuresOf(rounds), ...ratios];
  });
}
