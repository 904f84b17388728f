/**
 * `npm run sim`: runs of the simulated ring, each decided by its seed, on all cores.
 *
 *   --seed S       the first seed (1)
 *   --runs K       so many seeds from there on (1 with --seed, else 2000)
 *   --trace        prints the whole trace of the first run
 *   --hash         prints the hash of each trace: equal for equal seeds, in every process
 *   --shrink       the smallest plan that fails as this seed does, as a table; --json prints it
 *   --mutant NAME  over code with this fault planted (mutants.ts)
 *   --only KIND    plans of one size (sizes.ts): small, usual, large, swinging, patient; or changing:
 *                  those that change the ring; or amnesia, carts, overwrites, queues, sessions or
 *                  transfers, whose clients go about their errands (errands.ts); or linear: plans
 *                  of their own (linear-plan.ts), which ask whether the ring answers as one Redis
 *                  would, and of these with one trouble alone linear-healthy, -crowd, -pauses,
 *                  -restarts, -clocks; or bootstrap: creating a ring from partial DNS answers
 *                  `--only databases` raises the number of databases (databases.ts)
 *   --mutants      each mutant until it is found, as `npm run mutants` does; fails if one is not
 *                  found within its budget of runs (mutants.ts); with --mutant A,B only these
 *
 * What failed is printed with its trace and the command that repeats it; exit code 1. So it is if
 * `enoughRuns` or more never reached a rare state of `sometimes.ts`.
 */

import { parseOptions, refuse } from '../support/script-options.ts';
import { Campaign, type Summary } from './campaign.ts';
import { isLinear, planKinds, simulateSeed } from './kinds.ts';
import { shrinkLinear, simulateLinear } from './linear.ts';
import { linearPlanOf } from './linear-plan.ts';
import { type Mutant, mutantRuns, mutants } from './mutants.ts';
import { planOf } from './plan.ts';
import { shrink, spaceTimeTable } from './shrink.ts';
import { type Outcome, simulate } from './simulate.ts';
import { enoughRuns, neverReached } from './sometimes.ts';

/** A line is printed after so many runs. */
const runsPerLine = 1000;
const traceLinesMax = 400;
const tracesMax = 2;

const { values } = parseOptions(import.meta.url, {
  seed: { type: 'string' },
  runs: { type: 'string' },
  mutant: { type: 'string' },
  mutants: { type: 'boolean', default: false },
  only: { type: 'string' },
  shrink: { type: 'boolean', default: false },
  json: { type: 'boolean', default: false },
  trace: { type: 'boolean', default: false },
  hash: { type: 'boolean', default: false },
});

const first = Number(values.seed ?? 1);
const only = planKinds.find((kind) => kind === values.only);
if (values.only !== only) refuse(`--only takes one of ${planKinds.join(', ')}`);
const runs = Number(values.runs ?? (values.seed === undefined ? 2000 : 1));

const work = values.mutants ? huntMutants : values.shrink ? shrinkSeed : runSeeds;
process.exitCode = await work();

async function runSeeds(): Promise<number> {
  const failed: Outcome[] = [];
  let done = 0;
  const campaign = new Campaign({
    first,
    runs,
    mutant: values.mutant,
    only,
    failuresMax: 10,
  });
  const summary = await campaign.run((outcome) => {
    if (values.hash) console.log(`seed ${outcome.seed} hash ${outcome.hash}`);
    if (values.trace && outcome.failures.length === 0) console.log(outcome.trace.join('\n'));
    if (outcome.failures.length > 0) {
      failed.push(outcome);
      if (runs > runsPerLine) console.log(`seed ${outcome.seed}: ${headOf(outcome.failures)}`);
    }
    done += 1;
    if (done % runsPerLine === 0 && done < runs)
      console.log(`${done} runs, ${failed.length} failed`);
  });
  for (const outcome of failed.slice(0, tracesMax)) printTrace(outcome);
  for (const outcome of failed) printFailure(outcome);
  printSummary(summary);
  const isWhole = values.mutant === undefined && values.only === undefined;
  const missing = isWhole && runs >= enoughRuns && failed.length === 0;
  const never = missing ? neverReached(summary.counts) : [];
  for (const name of never) console.log(`never reached: ${name}`);
  return failed.length + never.length > 0 ? 1 : 0;
}

async function shrinkSeed(): Promise<number> {
  if (isLinear(only)) return shrinkLinearSeed();
  const small = await shrink(planOf(first));
  if (small === undefined) {
    console.log(`seed ${first} does not fail`);
    return 0;
  }
  const outcome = await simulate(small.plan);
  printTrace(outcome);
  console.log(`${spaceTimeTable(small.plan)}\n`);
  if (values.json) console.log(`${JSON.stringify(small.plan)}\n`);
  printFailure(outcome);
  console.log(`${small.runs} runs`);
  return 1;
}

async function shrinkLinearSeed(): Promise<number> {
  const small = await shrinkLinear(linearPlanOf(first));
  if (small === undefined) {
    console.log(`seed ${first} does not fail`);
    return 0;
  }
  const { plan, runs: done } = small;
  const { failures } = await simulateLinear(plan);
  if (values.json) console.log(`${JSON.stringify(plan)}\n`);
  console.log(`${failures.join('\n\n')}\n\n${plan.operations.length} requests, ${done} runs`);
  return 1;
}

async function huntMutants(): Promise<number> {
  const wanted = values.mutant?.split(',') ?? mutants.map(({ name }) => name);
  const hunted = mutants.filter(({ name }) => wanted.includes(name));
  let missed = 0;
  for (const mutant of hunted) {
    const startMs = performance.now();
    const found = await hunt(mutant);
    if (found === undefined) missed += 1;
    const verdict =
      found === undefined ? 'NOT FOUND' : `found by seed ${found.seed}: ${headOf(found.failures)}`;
    const seconds = Math.round((performance.now() - startMs) / 1000);
    console.log(`${mutant.name.padEnd(5)} ${seconds} s, ${verdict.slice(0, 150)}`);
    console.log(`      ${mutant.why}`);
  }
  console.log(`${hunted.length - missed} of ${hunted.length} mutants found`);
  return missed > 0 ? 1 : 0;
}

/** The first run that fails with the mutant, and only with it. */
async function hunt({
  name,
  only = 'usual',
  runs: budget = mutantRuns,
}: Mutant): Promise<Outcome | undefined> {
  for (let left = budget, next = first; left > 0; ) {
    const failed: Outcome[] = [];
    const campaign = new Campaign({ first: next, runs: left, mutant: name, only, failuresMax: 1 });
    const summary = await campaign.run((outcome) => {
      if (outcome.failures.length > 0) failed.push(outcome);
    });
    for (const outcome of failed) {
      const { failures } = await simulateSeed(outcome.seed, only);
      if (failures.length === 0) return outcome;
      console.log(`seed ${outcome.seed} fails without a mutant too: ${headOf(failures)}`);
    }
    left -= summary.runs;
    next = Math.max(next, ...failed.map(({ seed }) => seed + 1));
    if (failed.length === 0) return undefined;
  }
  return undefined;
}

/** A failure may be a whole story. */
function headOf([first = '']: readonly string[]): string {
  return first.split('\n', 1)[0] ?? '';
}

function printTrace({ trace }: Outcome): void {
  const shown = trace.slice(-traceLinesMax);
  if (shown.length < trace.length) console.log(`... ${trace.length - shown.length} lines before`);
  console.log(`${shown.join('\n')}\n`);
}

function printFailure({ seed, failures }: Outcome): void {
  console.log(`seed ${seed} failed:`);
  for (const failure of failures.slice(0, 5)) console.log(`  ${failure}`);
  const mutant = values.mutant === undefined ? '' : ` --mutant ${values.mutant}`;
  const kind = only === undefined ? '' : ` --only ${isLinear(only) ? 'linear' : only}`;
  console.log(`repeat: npm run sim --${kind} --seed ${seed}${mutant}\n`);
}

function printSummary({ runs: done, failed, events, wallMs, virtualMs, counts }: Summary): void {
  const names = [...counts.keys()].sort();
  for (const name of names) console.log(`${name.padEnd(24)} ${counts.get(name)}`);
  const rate = Math.round(events / (wallMs / 1000));
  console.log(
    `${done} runs, ${failed} failed; ${Math.round(virtualMs / 1000)} simulated s in ` +
      `${(wallMs / 1000).toFixed(1)} s, ${rate} events/s`,
  );
}
