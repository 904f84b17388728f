/**
 * Runs one workload for minutes and reports every 10 s, so that deferred work (compaction, log
 * rewriting, garbage collection) shows up in the results.
 */
import { type CaseTargets, columnTitles, medianCells } from './comparison.ts';
import type { Measurement, Meter } from './meter.ts';
import { printRow } from './table.ts';
import { type BenchmarkCase, formatCaseTitle } from './workloads.ts';

export interface Timeline {
  readonly item: BenchmarkCase;
  readonly name: string;
  readonly windows: readonly Measurement[];
}

export const windowSeconds = 10;

/** Runs each case against each target sequentially. */
export async function runSustainedLoad(
  meter: Meter,
  matches: readonly CaseTargets[],
  minutes: number,
): Promise<readonly Timeline[]> {
  const timelines: Timeline[] = [];
  printRow(['after s', 'server', ...columnTitles]);
  for (const { item, targets } of matches) {
    console.log(formatCaseTitle(item));
    for (const target of targets) {
      const windows: Measurement[] = [];
      while (windows.length * windowSeconds < minutes * 60) {
        const measurement = await meter.measure(target, item, windowSeconds, true);
        windows.push(measurement);
        const after = String(windows.length * windowSeconds);
        printRow([after, target.name, ...medianCells([measurement])]);
      }
      timelines.push({ item, name: target.name, windows });
    }
  }
  return timelines;
}
