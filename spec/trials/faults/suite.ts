/**
 * Runs the faults singly or in pairs, each on a new ring, and prints a row as each run finishes.
 */

import type { TrialOptions } from '../trial.ts';
import { missingPrerequisites } from '../trial-harness.ts';
import { createBrokenBuild } from './broken-builds.ts';
import { allFaults, findFault } from './catalogue.ts';
import { pickFaultPairs } from './pairs.ts';
import {
  type FaultResult,
  formatResultRow,
  formatTotals,
  listViolations,
  tableHeader,
  writeReport,
} from './report.ts';
import { runInSubprocess } from './run-in-subprocess.ts';

export interface SuiteOptions extends TrialOptions {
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
  { minutes, rate, pairs, seed, build, isReported }: SuiteOptions,
): Promise<boolean> {
  const chosen = names.length === 0 ? allFaults : names.map(findFault);
  const plans =
    pairs === undefined ? chosen.map((fault) => [fault]) : pickFaultPairs(chosen, pairs, seed);
  const broken = build === undefined ? undefined : await createBrokenBuild(build);
  const results: FaultResult[] = [];
  console.log(tableHeader);
  for (const faults of plans) {
    const missing = missingPrerequisites(faults.flatMap(({ fixtures = [] }) => fixtures));
    if (missing.length > 0) {
      console.log(`${faults.map(({ name }) => name).join('+')}: skipped, ${missing.join(', ')}`);
      continue;
    }
    const result = await runInSubprocess(faults, { minutes, rate }, broken?.entry);
    results.push(result);
    console.log(formatResultRow(result));
    for (const violation of listViolations(result)) console.log(`  ${violation}`);
  }
  console.log(formatTotals(results));
  if (isReported) writeReport(results);
  await broken?.remove();
  return results.every((result) => listViolations(result).length === 0);
}
