/** Lists the parts of a release check. An interrupted check repeats only the part that was running. */

import { crc32 } from 'node:zlib';
import { minRunsForCoverage } from '../sim/coverage-marks.ts';
import { workloadKinds } from '../sim/kinds.ts';
import { mutants } from '../sim/mutants.ts';
import { allTrials } from '../trials/catalogue.ts';
import { allFaults } from '../trials/faults/catalogue.ts';
import { missingPrerequisites } from '../trials/trial-harness.ts';
import type { Group, Part } from './results.ts';

const upgrades: Group = { name: 'upgrades', summary: /^ *(\d+) passing/, units: ['tests passed'] };
const faults: Group = {
  name: 'faults',
  summary: /^(\d+) runs: (\d+) of (\d+) acknowledged writes lost, (\d+) wrong replies/,
  units: ['runs', 'writes lost', 'writes acknowledged', 'wrong replies'],
};
const mutations: Group = {
  name: 'mutants',
  summary: /^(\d+) of (\d+) mutants found/,
  units: ['found', 'tried'],
};
const simulations: Group = {
  name: 'simulations',
  summary: /^(\d+) runs, (\d+) failed/,
  units: ['runs', 'failed'],
};
const trials: Group = {
  name: 'trials',
  summary: /: (\d+) checks, (\d+) failed/,
  units: ['checks', 'failed'],
};
const fuzzing: Group = {
  name: 'fuzzing',
  summary: /^(\d+) (?:targets|programs), (\d+) /,
  units: ['decoders and Lua programs', 'failed'],
};

const mutantsPerPart = 10;
const runsPerWorkload = 200;
const briefRegionRuns = 10_000;
const runsPerPart = 1000;

function createPart(group: Group, name: string, ...args: readonly (string | number)[]): Part {
  return { id: `${group.name}/${name}`, group, args: args.map(String) };
}

function createUpgradePart(name: string, spec: string): Part {
  const part = createPart(
    upgrades,
    name,
    'node_modules/mocha/bin/mocha.js',
    '--forbid-pending',
    spec,
  );
  // With CI set, a missing release is an error.
  return { ...part, env: { CI: 'true', UPGRADES: '50' } };
}

function createSimulation(name: string, ...args: readonly (string | number)[]): Part {
  return createPart(simulations, name, 'spec/sim/run.ts', ...args);
}

function createMutantParts(): readonly Part[] {
  const names = mutants.map(({ name }) => name);
  return Array.from({ length: Math.ceil(names.length / mutantsPerPart) }, (_, at) => {
    const chosen = names.slice(at * mutantsPerPart, (at + 1) * mutantsPerPart);
    // The name changes with the selection, so that an earlier result cannot stand for other mutants.
    const name = `${at + 1}-${crc32(chosen.join()).toString(16)}`;
    return createPart(mutations, name, 'spec/sim/run.ts', '--mutants', '--mutant', chosen.join());
  });
}

export const parts: readonly Part[] = [
  createUpgradePart('data', 'spec/wire/upgrade.slow.spec.ts'),
  createUpgradePart('rolling', 'spec/wire/rolling-upgrade.slow.spec.ts'),
  createUpgradePart('simulated', 'spec/sim/upgrades.spec.ts'),
  createPart(trials, 'packages', 'spec/release/packages.ts'),
  ...allFaults.map(({ name, fixtures }) => ({
    ...createPart(faults, name, 'spec/trials/run.ts', 'faults', name),
    missing: () => missingPrerequisites(fixtures),
  })),
  ...createMutantParts(),
  ...[...workloadKinds, 'linear']
    .filter((kind) => kind !== 'regions-brief')
    .map((kind) => createSimulation(kind, '--only', kind, '--runs', runsPerWorkload)),
  ...Array.from({ length: briefRegionRuns / runsPerPart }, (_, at) =>
    createSimulation(
      `regions-brief-${at + 1}`,
      ...['--only', 'regions-brief', '--seed', 1 + at * runsPerPart, '--runs', runsPerPart],
    ),
  ),
  // A smaller campaign would not check that it has reached every state.
  createSimulation('plans', '--runs', minRunsForCoverage),
  ...allTrials.map(({ name, fixtures }) => ({
    ...createPart(trials, name, 'spec/trials/run.ts', name),
    missing: () => missingPrerequisites(fixtures),
  })),
  createPart(fuzzing, 'decoders', 'spec/fuzz/run.ts'),
  createPart(fuzzing, 'lua', 'spec/redis/lua/fuzz.ts'),
];
