/**
 * Checks that each mutant is detected, by a simulated run or by its own test. Every core works on a
 * mutant of its own, because most are detected by their first few runs or by a single test.
 */

import { execFile } from 'node:child_process';
import { forEachConcurrently } from '../../lib/base/runtime/for-each-concurrently.ts';
import { WeightedSemaphore } from '../../lib/base/runtime/weighted-semaphore.ts';
import { root } from '../support/root.ts';
import { applyMutant } from './apply-mutant.ts';
import { Campaign, firstLineOf } from './campaign.ts';
import { simulateSeed } from './kinds.ts';
import { knownDetections, rememberDetection } from './mutant-detections.ts';
import type { Mutant } from './mutant-types.ts';
import { mutantRuns } from './mutants.ts';
import type { SimOutcome } from './simulate.ts';

export interface MutantCheckOptions {
  readonly firstSeed: number;
  readonly workers: number;
}

/** The runs without a mutant take place in this process, which simulates one ring at a time. */
const controlRuns = new WeightedSemaphore(1);

/** Prints a verdict for each mutant, and returns the exit code. */
export async function checkMutants(
  selected: readonly Mutant[],
  { firstSeed, workers }: MutantCheckOptions,
): Promise<number> {
  const workersEach = Math.max(1, Math.floor(workers / selected.length));
  let missed = 0;
  // Searches take longest, so they start first.
  const isQuick = ({ name, spec }: Mutant): boolean =>
    spec !== undefined || knownDetections.has(name);
  const ordered = [...selected.filter((one) => !isQuick(one)), ...selected.filter(isQuick)];
  await forEachConcurrently(ordered, workers, async (mutant) => {
    const startMs = performance.now();
    const found = await (mutant.spec
      ? detectByTest(mutant.name, mutant.spec)
      : detectByPlan(mutant, { firstSeed, workers: workersEach }));
    if (found === undefined) missed += 1;
    const verdict = found === undefined ? 'NOT FOUND' : `found by ${found}`;
    const seconds = Math.round((performance.now() - startMs) / 1000);
    console.log(`${mutant.name.padEnd(5)} ${seconds} s, ${verdict.slice(0, 150)}`);
    console.log(`      ${mutant.why}`);
  });
  console.log(`${selected.length - missed} of ${selected.length} mutants found`);
  return missed > 0 ? 1 : 0;
}

/**
 * Returns the title of a test that fails with the mutant, if it passes without it. The test that last
 * detected the mutant is tried first.
 */
async function detectByTest(name: string, spec: string): Promise<string | undefined> {
  const { directory, remove } = await applyMutant(name);
  const findFailure = async (...selection: readonly string[]): Promise<string | undefined> =>
    /^not ok \d+ (.*)/m.exec(await runMocha(directory, spec, ...selection))?.[1];
  const known = knownDetections.get(name);
  const repeated = typeof known === 'string' ? await findFailure('--fgrep', known) : undefined;
  const title = repeated ?? (await findFailure());
  await remove();
  if (title === undefined) return undefined;
  // The title of a failed hook selects no test.
  const selection = title.includes('" hook') ? [] : ['--fgrep', title];
  const control = await runMocha(root, spec, ...selection);
  if (!/^ok /m.test(control) || /^not ok /m.test(control)) {
    console.log(`does not pass without a mutant either: ${title}`);
    return undefined;
  }
  if (repeated === undefined && selection.length > 0) rememberDetection(name, title);
  return title;
}

/** Runs tests until one fails, and returns the report in TAP format. */
function runMocha(cwd: string, ...args: readonly string[]): Promise<string> {
  const command = ['mocha', '--bail', '--reporter', 'tap', ...args];
  return new Promise((resolve) => {
    execFile('npx', command, { cwd }, (_error, report) => resolve(report));
  });
}

/** Tries the seed that last detected the mutant, and searches for another if it no longer does. */
async function detectByPlan(
  mutant: Mutant,
  options: MutantCheckOptions,
): Promise<string | undefined> {
  const firstSeed = knownDetections.get(mutant.name);
  const repeated =
    typeof firstSeed === 'number'
      ? await findFailingRun({ ...mutant, runs: 1 }, { firstSeed, workers: 1 })
      : undefined;
  const run = repeated ?? (await findFailingRun(mutant, options));
  if (run === undefined) return undefined;
  rememberDetection(mutant.name, run.seed);
  return `seed ${run.seed}: ${firstLineOf(run.failures)}`;
}

/** Returns the first run that fails with the mutant and passes without it. */
async function findFailingRun(
  { name, only = 'usual', runs: budget = mutantRuns }: Mutant,
  { firstSeed, workers }: MutantCheckOptions,
): Promise<SimOutcome | undefined> {
  for (let left = budget, first = firstSeed; left > 0;) {
    const failed: SimOutcome[] = [];
    const options = { first, runs: left, mutant: name, only, maxFailures: 1, workers };
    const summary = await new Campaign(options).run((outcome) => {
      if (outcome.failures.length > 0) failed.push(outcome);
    });
    if (failed.length === 0) return undefined;
    for (const run of failed) {
      const { seed } = run;
      const control = await controlRuns.run(1, () => simulateSeed(seed, only));
      if (control.failures.length === 0) return run;
      console.log(`seed ${seed} fails without a mutant too: ${firstLineOf(control.failures)}`);
    }
    left -= summary.runs;
    first = Math.max(first, ...failed.map(({ seed }) => seed + 1));
  }
  return undefined;
}
