/**
 * `npm run fuzz` feeds mutated inputs to every decoder of untrusted bytes (`targets.ts`) and to a
 * running node (`node.ts`). `verdict.ts` defines the properties that are checked.
 *
 *   --seconds n   time per target (default 2)
 *   --only NAME   run a single target
 *   --seed n      seed of the first input (default 1); each input has its own seed
 *
 * The first failing input is printed with a command that reproduces it, and the exit code is 1.
 */

import { parseOptions, refuse } from '../support/script-options.ts';
import { type Growth, growthOf } from './growth.ts';
import { judgeNode, requestsPerNode } from './node.ts';
import { targets } from './targets.ts';
import { type Failure, judge } from './verdict.ts';

interface Row {
  readonly name: string;
  readonly inputsPerSeed: number;
  judge(seed: number): Failure | undefined | Promise<Failure | undefined>;
  growth?(): Growth | undefined;
}

const rows: readonly Row[] = [
  ...targets.map((target) => ({
    name: target.name,
    inputsPerSeed: 1,
    judge: (seed: number) => judge(target, seed),
    growth: () => growthOf(target),
  })),
  { name: 'a node', inputsPerSeed: requestsPerNode, judge: judgeNode },
];

const { values } = parseOptions(import.meta.url, {
  seconds: { type: 'string', default: '2' },
  only: { type: 'string' },
  seed: { type: 'string', default: '1' },
});

const chosen = rows.filter(({ name }) => values.only === undefined || name === values.only);
if (chosen.length === 0) {
  refuse(`--only takes one of: ${rows.map(({ name }) => name).join(', ')}`);
}
let failed = 0;
for (const row of chosen) if (!(await isSound(row))) failed += 1;
console.log(`${chosen.length} targets, ${failed} failed`);
process.exit(failed > 0 ? 1 : 0);

async function isSound(row: Row): Promise<boolean> {
  const beganMs = performance.now();
  const untilMs = beganMs + Number(values.seconds) * 1000;
  const first = Number(values.seed);
  let next = first;
  let failure: Failure | undefined;
  do {
    failure = await row.judge(next);
    next += 1;
  } while (failure === undefined && performance.now() < untilMs);
  const inputs = (next - first) * row.inputsPerSeed;
  const rate = Math.round(inputs / ((performance.now() - beganMs) / 1000));
  const growth = row.growth?.();
  const times =
    growth === undefined ? '' : `, 8x the input takes ${growth.cost.toFixed(1)}x the time`;
  console.log(`${row.name.padEnd(24)}${inputs} inputs, ${rate} per second${times}`);
  if (failure !== undefined) printFailure(row, failure);
  if (growth?.isLinear === false) console.log('  decoding time grows faster than the input size');
  return failure === undefined && growth?.isLinear !== false;
}

function printFailure({ name }: Row, { seed, fault, input }: Failure): void {
  console.log(`  ${fault}\n  input: ${input.toString('hex')}`);
  console.log(`  repeat: npm run fuzz -- --only '${name}' --seed ${seed}`);
}
