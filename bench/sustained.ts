/**
 * Runs one workload for minutes and reports every 10 s, so that deferred work (compaction, log
 * rewriting, garbage collection) shows up in the results.
 */
import { figuresOf, figureTitles, type Match } from './comparison.ts';
import type { Measurement, Meter } from './meter.ts';
import { printRow } from './table.ts';
import { type Case, titleOf } from './workloads.ts';

export interface Timeline {
  readonly item: Case;
  readonly name: string;
  readonly windows: readonly Measurement[];
}

export const windowSeconds = 10;

/** Runs each case against each target sequentially. */
export async function sustain(
  meter: Meter,
  matches: readonly Match[],
  minutes: number,
): Promise<readonly Timeline[]> {
  const timelines: Timeline[] = [];
  printRow(['after s', 'server', ...figureTitles]);
  for (const { item, targets } of matches) {
    console.log(titleOf(item));
    for (const target of targets) {
      const windows: Measurement[] = [];
      while (windows.length * windowSeconds < minutes * 60) {
        const measurement = await meter.measure(target, item, windowSeconds, true);
        windows.push(measurement);
        const after = String(windows.length * windowSeconds);
        printRow([after, target.name, ...figuresOf([measurement])]);
      }
      timelines.push({ item, name: target.name, windows });
    }
  }
  return timelines;
}
