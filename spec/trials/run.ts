/**
 * Runs long tests on local rings of real processes. They are not part of `npm test`, because they
 * take minutes and need an otherwise idle machine. Exits with status 1 if a check fails.
 *
 *   npm run trial -- NAME [--minutes n]   run a trial and print `kept` or `BROKEN` for each check;
 *                                         without a name, list the trials
 *   npm run months                        run the `months` soak test
 *   npm run faults -- [FAULT ...]         run the given faults (default: all) and print a table
 *     --minutes n                         duration of each fault
 *     --rate n                            probes per second (default 500)
 *     --list                              list the faults
 *     --pairs k --seed s                  run k random pairs of simultaneous faults
 *     --report                            write bench/results/faults.md and a timeline per run
 *     --build NAME                        test a deliberately broken build (broken-builds.ts)
 *     --as-one-redis FAULT                run the linearizability trial `as-one-redis-FAULT`
 */

import { exitWithUsageError, parseOptions } from '../support/script-options.ts';
import { allTrials } from './catalogue.ts';
import { allFaults } from './faults/catalogue.ts';
import { runFaults, type SuiteOptions } from './faults/suite.ts';
import { type Trial, TrialReport } from './trial.ts';
import { missingPrerequisites, TrialHarness } from './trial-harness.ts';

/** Maps former trial names to the trials that replaced them. */
const aliases: Readonly<Record<string, string>> = {
  counters: 'as-one-redis-healthy',
  pairs: 'as-one-redis-clocks',
};

const { values, positionals } = parseOptions(
  import.meta.url,
  {
    minutes: { type: 'string' },
    rate: { type: 'string' },
    seed: { type: 'string', default: '1' },
    list: { type: 'boolean', default: false },
    pairs: { type: 'string' },
    report: { type: 'boolean', default: false },
    build: { type: 'string' },
    'as-one-redis': { type: 'string' },
  },
  true,
);
const options: SuiteOptions = {
  ...{
    minutes: parsePositive('minutes'),
    rate: parsePositive('rate'),
    pairs: parsePositive('pairs'),
  },
  ...{ seed: Number(values.seed), isReported: values.report, build: values.build },
};

process.exit((await runSelected()) ? 0 : 1);

function parsePositive(option: 'minutes' | 'rate' | 'pairs'): number | undefined {
  const text = values[option];
  if (text !== undefined && !(Number(text) > 0))
    exitWithUsageError(`--${option} must be a positive number`);
  return text === undefined ? undefined : Number(text);
}

async function runSelected(): Promise<boolean> {
  const fault = values['as-one-redis'];
  const [first, ...rest] = fault === undefined ? positionals : [`as-one-redis-${fault}`];
  const trial = allTrials.find(({ name }) => name === (aliases[first ?? ''] ?? first));
  if (trial === undefined && first === undefined) return list('trial', allTrials);
  if (trial !== undefined) return runTrial(trial);
  if (values.list) return list('faults', allFaults);
  const names = first === 'faults' ? rest : positionals;
  return runFaults(names, options);
}

function list(script: string, rows: readonly { name: string; summary: string }[]): boolean {
  console.log(`Usage: npm run ${script} -- NAME [--minutes n]\n`);
  for (const { name, summary } of rows) console.log(`  ${name.padEnd(22)}${summary}`);
  return true;
}

async function runTrial({ name, summary, fixtures, run }: Trial): Promise<boolean> {
  console.log(`${name}: ${summary}`);
  const missing = missingPrerequisites(fixtures);
  if (missing.length > 0) throw new Error(missing.join(', '));
  const report = new TrialReport();
  const harness = new TrialHarness(fixtures);
  const startMs = performance.now();
  try {
    await run(report, harness, options);
  } catch (error) {
    report.check(
      false,
      'the trial runs to completion',
      error instanceof Error ? error.stack : error,
    );
  }
  await harness.close();
  const seconds = ((performance.now() - startMs) / 1000).toFixed(0);
  console.log(`${name}: ${report.checks} checks, ${report.violations} failed, ${seconds} s`);
  return report.violations === 0;
}
