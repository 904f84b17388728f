/**
 * `npm run sim`: runs deterministic simulations of a ring on all cores, one per seed.
 *
 *   --seed S       first seed (default 1)
 *   --runs K       number of seeds to run (default 1 with --seed, otherwise 2000)
 *   --workers K    number of processes (default one per core)
 *   --trace        print the full trace of each passing run
 *   --hash         print the hash of each trace, which is the same for a seed in every process
 *   --shrink       print the smallest plan that fails like this seed; --json adds it as JSON
 *   --mutant NAME  run with this deliberate bug applied (mutants.ts)
 *   --only KIND    run only one kind of plan:
 *                    small, usual, large, swinging, patient: one plan size (sizes.ts)
 *                    changing: plans that change the ring
 *                    amnesia, carts, counters, multi-key, overwrites, queues, sessions, sloppy,
 *                      transfers, workers: application workloads (workload-harness.ts)
 *                    combinations, combinations-ring: collection types, stored forms, expiry and
 *                      crashes, on one node or three (combinations.ts)
 *                    linear: linearizability tests (linear-plan.ts); for a single scenario, use
 *                      linear-healthy, -crowd, -pauses, -restarts, -clocks or -distances
 *                    fencing, failovers, late-proposals: strict mode (fencing-plan.ts)
 *                    list-append: serializability of strict transactions (list-append.ts)
 *                    consensus: the protocol of ordered commit on its own (consensus.ts)
 *                    bootstrap: create a ring from partial DNS answers
 *                    databases: raise the number of databases (databases.ts)
 *                    handovers: one coordinator during a pause or restart (handovers.ts)
 *                    cross-group: transactions on keys with no common owner (cross-group.ts)
 *                    long-work: a node is silent during announced work (long-work.ts)
 *                    regions: two or three linked rings, with failing links and nodes (regions.ts)
 *                    regions-brief: the same with smaller rings, less time and no reaping
 *                    restarts: rolling restarts paced by the health verdict (restarts.ts)
 *                    startups: client latency while a node starts (startups.ts)
 *                    renewals, users: peer secrets and ring-wide users (renewals.ts, users.ts)
 *   --mutants      run each mutant until it is detected, like `npm run mutants`, and fail if one
 *                  survives its budget of runs (mutants.ts); --mutant A,B selects a subset
 *   --plans        with --mutants, prefer a search of plans to a mutant's test; this can take hours
 *
 * Failures are printed with their trace and a command that reproduces them, and the exit code is 1.
 * A campaign of at least `minRunsForCoverage` runs also fails if it misses a state in
 * `coverage-marks.ts`.
 */

import { availableParallelism } from 'node:os';
import { exitWithUsageError, parseOptions } from '../support/script-options.ts';
import { Campaign, type CampaignSummary, firstLineOf } from './campaign.ts';
import { checkMutants } from './check-mutants.ts';
import { minRunsForCoverage, missingCoverageMarks } from './coverage-marks.ts';
import { isLinear, planKinds } from './kinds.ts';
import { shrinkLinear, simulateLinear } from './linear.ts';
import { createLinearPlan } from './linear-plan.ts';
import { mutants } from './mutants.ts';
import { createPlan } from './plan.ts';
import { formatPlanTable, shrink } from './shrink.ts';
import { type SimOutcome, simulate } from './simulate.ts';

/** Number of runs between progress lines. */
const runsPerLine = 1000;
const maxTraceLines = 400;
const maxTraces = 2;

const { values } = parseOptions(import.meta.url, {
  seed: { type: 'string' },
  runs: { type: 'string' },
  workers: { type: 'string', default: `${availableParallelism()}` },
  mutant: { type: 'string' },
  mutants: { type: 'boolean', default: false },
  plans: { type: 'boolean', default: false },
  only: { type: 'string' },
  shrink: { type: 'boolean', default: false },
  json: { type: 'boolean', default: false },
  trace: { type: 'boolean', default: false },
  hash: { type: 'boolean', default: false },
});

const first = Number(values.seed ?? 1);
const only = planKinds.find((kind) => kind === values.only);
if (values.only !== only) exitWithUsageError(`--only takes one of ${planKinds.join(', ')}`);
const runs = Number(values.runs ?? (values.seed === undefined ? 2000 : 1));
const workers = Number(values.workers);

const work = values.mutants ? runMutants : values.shrink ? shrinkSeed : runSeeds;
process.exitCode = await work();

async function runSeeds(): Promise<number> {
  const failed: SimOutcome[] = [];
  let done = 0;
  const campaign = new Campaign({
    first,
    runs,
    mutant: values.mutant,
    only,
    maxFailures: 10,
    workers,
  });
  const summary = await campaign.run((outcome) => {
    if (values.hash) console.log(`seed ${outcome.seed} hash ${outcome.hash}`);
    if (values.trace && outcome.failures.length === 0) console.log(outcome.trace.join('\n'));
    if (outcome.failures.length > 0) {
      failed.push(outcome);
      if (runs > runsPerLine) console.log(`seed ${outcome.seed}: ${firstLineOf(outcome.failures)}`);
    }
    done += 1;
    if (done % runsPerLine === 0 && done < runs)
      console.log(`${done} runs, ${failed.length} failed`);
  });
  for (const outcome of failed.slice(0, maxTraces)) printTrace(outcome);
  for (const outcome of failed) printFailure(outcome);
  printSummary(summary);
  const isUnfiltered = values.mutant === undefined && values.only === undefined;
  const missing = isUnfiltered && runs >= minRunsForCoverage && failed.length === 0;
  const unreached = missing ? missingCoverageMarks(summary.counts) : [];
  for (const name of unreached) console.log(`never reached: ${name}`);
  return failed.length + unreached.length > 0 ? 1 : 0;
}

async function shrinkSeed(): Promise<number> {
  if (isLinear(only)) return shrinkLinearSeed();
  const shrunk = await shrink(createPlan(first));
  if (shrunk === undefined) {
    console.log(`seed ${first} does not fail`);
    return 0;
  }
  const outcome = await simulate(shrunk.plan);
  printTrace(outcome);
  console.log(`${formatPlanTable(shrunk.plan)}\n`);
  if (values.json) console.log(`${JSON.stringify(shrunk.plan)}\n`);
  printFailure(outcome);
  console.log(`${shrunk.runs} runs`);
  return 1;
}

async function shrinkLinearSeed(): Promise<number> {
  const shrunk = await shrinkLinear(createLinearPlan(first));
  if (shrunk === undefined) {
    console.log(`seed ${first} does not fail`);
    return 0;
  }
  const { plan, runs: done } = shrunk;
  const { failures } = await simulateLinear(plan);
  if (values.json) console.log(`${JSON.stringify(plan)}\n`);
  console.log(`${failures.join('\n\n')}\n\n${plan.operations.length} requests, ${done} runs`);
  return 1;
}

function runMutants(): Promise<number> {
  const wanted = values.mutant?.split(',');
  const selected = mutants
    .filter(({ name }) => wanted?.includes(name) ?? true)
    .map(({ spec, ...mutant }) =>
      spec === undefined || (values.plans && mutant.only) ? mutant : { ...mutant, spec },
    );
  return checkMutants(selected, { firstSeed: first, workers });
}

function printTrace({ trace }: SimOutcome): void {
  const shown = trace.slice(-maxTraceLines);
  if (shown.length < trace.length) console.log(`... ${trace.length - shown.length} lines before`);
  console.log(`${shown.join('\n')}\n`);
}

function printFailure({ seed, failures }: SimOutcome): void {
  console.log(`seed ${seed} failed:`);
  for (const failure of failures.slice(0, 5)) console.log(`  ${failure}`);
  const mutant = values.mutant === undefined ? '' : ` --mutant ${values.mutant}`;
  const kind = only === undefined ? '' : ` --only ${isLinear(only) ? 'linear' : only}`;
  console.log(`repeat: npm run sim --${kind} --seed ${seed}${mutant}\n`);
}

function printSummary({
  runs: done,
  failed,
  events,
  wallMs,
  virtualMs,
  counts,
}: CampaignSummary): void {
  const names = [...counts.keys()].sort();
  for (const name of names) console.log(`${name.padEnd(24)} ${counts.get(name)}`);
  const rate = Math.round(events / (wallMs / 1000));
  console.log(
    `${done} runs, ${failed} failed; ${Math.round(virtualMs / 1000)} simulated s in ` +
      `${(wallMs / 1000).toFixed(1)} s, ${rate} events/s`,
  );
}
