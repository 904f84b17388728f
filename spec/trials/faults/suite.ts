/**
 * Runs the faults singly or in pairs, each on a new ring, and prints a row as each run finishes.
 */
import { lacksOf } from '../lab.ts';
import type { Wish } from '../trial.ts';
import { breakBuild } from './broken-builds.ts';
import { catalogue, faultNamed } from './catalogue.ts';
import { drawPairs } from './pairs.ts';
import { type Result, rowOf, tableHead, totalRow, troubleOf, writeReport } from './report.ts';
import { runApart } from './run-apart.ts';

export interface SuiteOptions extends Wish {
  /** If set, runs this many pairs of simultaneous faults, picked using `seed`. */
  readonly pairs: number | undefined;
  /** Name of a deliberately broken build to test instead of the current build. */
  readonly build: string | undefined;
}

/**
 * Runs the named faults, or all faults if `names` is empty. Returns true if no run had a violation.
 */
export async function runFaults(
  names: readonly string[],
  { minutes, pairs, seed, build, isReported }: SuiteOptions,
): Promise<boolean> {
  const chosen = names.length === 0 ? catalogue : names.map(faultNamed);
  const plans =
    pairs === undefined ? chosen.map((fault) => [fault]) : drawPairs(chosen, pairs, seed);
  const broken = build === undefined ? undefined : await breakBuild(build);
  const results: Result[] = [];
  console.log(tableHead);
  for (const faults of plans) {
    const lacks = lacksOf(faults.flatMap(({ equipment = [] }) => equipment));
    if (lacks.length > 0) {
      console.log(`${faults.map(({ name }) => name).join('+')}: skipped, ${lacks.join(', ')}`);
      continue;
    }
    const result = await runApart(faults, minutes, broken?.entry);
    results.push(result);
    console.log(rowOf(result));
    for (const trouble of troubleOf(result)) console.log(`  ${trouble}`);
  }
  console.log(totalRow(results));
  if (isReported) writeReport(results);
  await broken?.remove();
  return results.every((result) => troubleOf(result).length === 0);
}
