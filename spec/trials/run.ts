/**
 * Runs long tests on local rings of real processes. They are not part of `npm test`, because they
 * take minutes and need an otherwise idle machine. Exits with status 1 if a check fails.
 *
 *   npm run trial -- NAME [--minutes n]   run a trial and print `kept` or `BROKEN` for each check;
 *                                         without a name, list the trials
 *   npm run months                        run the `months` soak test
 *   npm run faults -- [FAULT ...]         run the given faults (default: all) and print a table
 *     --minutes n                         duration of each fault
 *     --list                              list the faults
 *     --pairs k --seed s                  run k random pairs of simultaneous faults
 *     --report                            write bench/results/faults.md and a timeline per run
 *     --build NAME                        test a deliberately broken build (broken-builds.ts)
 *     --as-one-redis FAULT                run the linearizability trial `as-one-redis-FAULT`
 */
import { parseOptions, refuse } from '../support/script-options.ts';
import { asOneRedisTrials } from './as-one-redis.ts';
import { clusterClients } from './cluster-clients.ts';
import { catalogue } from './faults/catalogue.ts';
import { runFaults, type SuiteOptions } from './faults/suite.ts';
import { grow } from './grow.ts';
import { heal } from './heal.ts';
import { jobTrials } from './jobs.ts';
import { Lab, lacksOf } from './lab.ts';
import { largeHashTrials } from './large-hash.ts';
import { leaderboardTrials } from './leaderboard.ts';
import { levelTrials } from './level.ts';
import { months } from './months.ts';
import { partition } from './partition.ts';
import { refill } from './refill.ts';
import { replace } from './replace.ts';
import { resize } from './resize.ts';
import { Report, type Trial } from './trial.ts';
import { twoOperators } from './two-operators.ts';
import { zones } from './zones.ts';

const trials: readonly Trial[] = [
  ...[grow, resize, replace, refill, heal, zones, partition, twoOperators, clusterClients],
  ...[months, ...levelTrials, ...jobTrials, ...asOneRedisTrials],
  ...[...largeHashTrials, ...leaderboardTrials],
];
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
  ...{ minutes: above0('minutes'), rate: above0('rate'), pairs: above0('pairs') },
  ...{ seed: Number(values.seed), isReported: values.report, build: values.build },
};

process.exit((await isKept()) ? 0 : 1);

function above0(option: 'minutes' | 'rate' | 'pairs'): number | undefined {
  const text = values[option];
  if (text !== undefined && !(Number(text) > 0)) refuse(`--${option} must be a positive number`);
  return text === undefined ? undefined : Number(text);
}

async function isKept(): Promise<boolean> {
  const trouble = values['as-one-redis'];
  const [first, ...rest] = trouble === undefined ? positionals : [`as-one-redis-${trouble}`];
  const trial = trials.find(({ name }) => name === (aliases[first ?? ''] ?? first));
  if (trial === undefined && first === undefined) return list('trial', trials);
  if (trial !== undefined) return runTrial(trial);
  if (values.list) return list('faults', catalogue);
  const names = first === 'faults' ? rest : positionals;
  return runFaults(names, options);
}

function list(script: string, rows: readonly { name: string; summary: string }[]): boolean {
  console.log(`Usage: npm run ${script} -- NAME [--minutes n]\n`);
  for (const { name, summary } of rows) console.log(`  ${name.padEnd(22)}${summary}`);
  return true;
}

async function runTrial({ name, summary, equipment, run }: Trial): Promise<boolean> {
  console.log(`${name}: ${summary}`);
  const lacks = lacksOf(equipment);
  if (lacks.length > 0) throw new Error(lacks.join(', '));
  const report = new Report();
  const lab = new Lab(equipment);
  const beganMs = performance.now();
  try {
    await run(report, lab, options);
  } catch (error) {
    report.check(
      false,
      'the trial runs to completion',
      error instanceof Error ? error.stack : error,
    );
  }
  await lab.close();
  const seconds = ((performance.now() - beganMs) / 1000).toFixed(0);
  console.log(`${name}: ${report.violations} checks failed, ${seconds} s`);
  return report.violations === 0;
}
