/**
 * Random whole-ring simulations, previously failing plans, and checks that mutants are detected.
 */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { root } from '../support/root.ts';
import { brokenBuilds } from '../trials/faults/broken-builds.ts';
import { Campaign } from './campaign.ts';
import { simulateSeed } from './kinds.ts';
import { mutants } from './mutants.ts';
import { createPlan } from './plan.ts';
import type { SimPlan } from './plan-types.ts';
import { type SimOutcome, simulate } from './simulate.ts';
import { simulateSloppy } from './sloppy.ts';

const smokeRuns = 24;
/**
 * Mutants that are detected quickly; `npm run mutants` checks all of them. Each search starts at
 * the seed that last detected the mutant, and continues from there if that seed no longer does.
 */
const firstSeeds = new Map([
  ['B7', 3],
  ['V2', 33],
  ['B23', 191],
]);
const quickMutants = mutants.filter(({ name }) => firstSeeds.has(name));

/**
 * Plans reduced with `--shrink --json`. Their timing still depends on a seed, so they only add
 * coverage. A fix is guarded by an explicit schedule, such as those in regressions.spec.ts.
 */
const regressions = JSON.parse(
  readFileSync(join(root, 'spec/sim/regressions.json'), 'utf8'),
) as readonly { readonly was: string; readonly plan: SimPlan }[];

function expectNoViolations({ seed, failures, trace }: SimOutcome): void {
  const traceTail = failures.length === 0 ? '' : trace.slice(-60).join('\n');
  expect(failures, `npm run sim -- --seed ${seed}\n${traceTail}\n`).to.deep.equal([]);
}

describe('the ring simulator', () => {
  it('finds no invariant violation in random plans', async () => {
    for (let run = 0; run < smokeRuns; run += 1) {
      expectNoViolations(await simulate(createPlan(1_000_000 + run)));
    }
  });

  for (const [only, runs, rule] of [
    ['carts', 12, 'finds no lost or resurrected fields in the cart workload'],
    ['overwrites', 8, 'finds no lost writes when strings and collections overwrite each other'],
    ['amnesia', 8, 'finds that a node with data loss deletes only the fields that it has seen'],
    ['transfers', 8, 'finds transactions and scripts atomic in the bank workload'],
  ] as const) {
    it(rule, async () => {
      for (let seed = 1; seed <= runs; seed += 1) {
        const { failures } = await simulateSeed(seed, only);
        expect(failures, `npm run sim -- --only ${only} --seed ${seed}`).to.deep.equal([]);
      }
    });
  }

  it('finds no lost, duplicated or leftover sloppy writes', async () => {
    for (let seed = 1; seed <= 12; seed += 1) {
      const { failures } = await simulateSloppy(seed);
      expect(failures, `npm run sim -- --only sloppy --seed ${seed}`).to.deep.equal([]);
    }
  });

  for (const { was, plan } of regressions) {
    it(`finds no violation in the regression plan for: ${was}`, async () => {
      expectNoViolations(await simulate(plan));
    });
  }

  it('produces the same trace for a seed in two processes', async () => {
    const hashes: string[] = [];
    await new Campaign({ first: 42, runs: 1, maxFailures: 1 }).run(({ hash }) => hashes.push(hash));
    expect(hashes).to.deep.equal([(await simulate(createPlan(42))).hash]);
    expect(hashes).to.not.deep.equal([(await simulate(createPlan(43))).hash]);
  });

  it('can apply every mutant and broken build to the current source', () => {
    for (const { name, edits } of [...mutants, ...brokenBuilds]) {
      for (const { file, find } of edits) {
        const source = readFileSync(join(root, file), 'utf8');
        expect(source.split(find).length, `${name} in ${file}: ${find}`).to.equal(2);
      }
    }
  });

  for (const { name, only = 'usual' } of quickMutants) {
    it(`detects mutant ${name}`, async () => {
      const first = firstSeeds.get(name) ?? 1;
      const options = { first, runs: 400, mutant: name, only, maxFailures: 1, workers: 1 };
      const { failed } = await new Campaign(options).run(() => undefined);
      expect(failed).to.be.greaterThan(0);
    });
  }
});
