/**
 * Experiments on rings of real processes on this machine. Not part of `npm test`: they take minutes
 * and want the machine for themselves. Exit code 1 if a rule was broken.
 *
 *   npm run trial -- NAME [--minutes n]   prints what it saw, and `kept` or `BROKEN` for each rule;
 *                                         without a name it lists them
 *   npm run months                        the trial of that name
 *   npm run faults -- [FAULT ...]         all faults or these, one after the other, as a table
 *     --minutes n                         how long each lasts
 *     --list                              names them all
 *     --pairs k --seed s                  k runs of two faults at once instead, drawn from the seed
 *     --report                            writes bench/results/faults.md and a timeline of each run
 *     --build NAME                        against a deliberately broken build (broken-builds.ts)
 *     --as-one-redis TROUBLE              the trial `as-one-redis-TROUBLE` instead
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
/** Names of trials that others have taken in. */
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
  if (text !== undefined && !(Number(text) > 0)) refuse(`--${option} takes a number above 0`);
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
    report.check(false, 'the trial runs to its end', error instanceof Error ? error.stack : error);
  }
  await lab.close();
  const seconds = ((performance.now() - beganMs) / 1000).toFixed(0);
  console.log(`${name}: ${report.violations} rules broken, ${seconds} s`);
  return report.violations === 0;
}
