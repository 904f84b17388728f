/**
 * `npm run fuzz` feeds mutated inputs to every decoder of untrusted bytes (`targets.ts`) and to a
 * running node (`node.ts`). `decoder-checks.ts` defines the properties that are checked.
 *
 *   --seconds n   time per target (default 2)
 *   --only NAME   run a single target
 *   --seed n      seed of the first input (default 1); each input has its own seed
 *
 * The first failing input is printed with a command that reproduces it, and the exit code is 1.
 */

import { exitWithUsageError, parseOptions } from '../support/script-options.ts';
import { checkDecoder, type FuzzFailure } from './decoder-checks.ts';
import { type DecodeScaling, measureDecodeScaling } from './growth.ts';
import { fuzzNode, requestsPerNode } from './node.ts';
import { targets } from './targets.ts';

interface Row {
  readonly name: string;
  readonly inputsPerSeed: number;
  check(seed: number): FuzzFailure | undefined | Promise<FuzzFailure | undefined>;
  growth?(): DecodeScaling | undefined;
}

const rows: readonly Row[] = [
  ...targets.map((target) => ({
    name: target.name,
    inputsPerSeed: 1,
    check: (seed: number) => checkDecoder(target, seed),
    growth: () => measureDecodeScaling(target),
  })),
  { name: 'a node', inputsPerSeed: requestsPerNode, check: fuzzNode },
];

const { values } = parseOptions(import.meta.url, {
  seconds: { type: 'string', default: '2' },
  only: { type: 'string' },
  seed: { type: 'string', default: '1' },
});

const chosen = rows.filter(({ name }) => values.only === undefined || name === values.only);
if (chosen.length === 0) {
  exitWithUsageError(`--only takes one of: ${rows.map(({ name }) => name).join(', ')}`);
}
let failed = 0;
for (const row of chosen) if (!(await runTarget(row))) failed += 1;
console.log(`${chosen.length} targets, ${failed} failed`);
process.exit(failed > 0 ? 1 : 0);

async function runTarget(row: Row): Promise<boolean> {
  const startedAtMs = performance.now();
  const untilMs = startedAtMs + Number(values.seconds) * 1000;
  const first = Number(values.seed);
  let next = first;
  let failure: FuzzFailure | undefined;
  do {
    failure = await row.check(next);
    next += 1;
  } while (failure === undefined && performance.now() < untilMs);
  const inputs = (next - first) * row.inputsPerSeed;
  const rate = Math.round(inputs / ((performance.now() - startedAtMs) / 1000));
  const growth = row.growth?.();
  const times =
    growth === undefined ? '' : `, 8x the input takes ${growth.cost.toFixed(1)}x the time`;
  console.log(`${row.name.padEnd(24)}${inputs} inputs, ${rate} per second${times}`);
  if (failure !== undefined) printFailure(row, failure);
  if (growth?.isLinear === false) console.log('  decoding time grows faster than the input size');
  return failure === undefined && growth?.isLinear !== false;
}

function printFailure({ name }: Row, { seed, reason, input }: FuzzFailure): void {
  console.log(`  ${reason}\n  input: ${input.toString('hex')}`);
  console.log(`  repeat: npm run fuzz -- --only '${name}' --seed ${seed}`);
}
