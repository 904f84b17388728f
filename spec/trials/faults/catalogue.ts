/** All faults, in the order in which the suite runs them. */

import type { Fault } from './fault.ts';
import { networkFaults } from './network-faults.ts';
import { operationalFaults } from './operational-faults.ts';
import { processFaults } from './process-faults.ts';
import { storageFaults } from './storage-faults.ts';

const baseFaults: readonly Fault[] = [
  ...[...processFaults, ...networkFaults],
  ...[...storageFaults, ...operationalFaults],
];

/** Repeats some faults with settings under which both sides of a partition accept increments. */
function withSetting(
  suffix: string,
  directives: readonly string[],
  names: readonly string[],
): Fault[] {
  return baseFaults
    .filter(({ name }) => names.includes(name))
    .map((fault) => ({
      ...fault,
      name: `${fault.name}-${suffix}`,
      summary: `${fault.summary}, with ${directives.join(' ')}`,
      directives: [...(fault.directives ?? []), ...directives],
      hasConsistentLiveness: false,
    }));
}

export const allFaults: readonly Fault[] = [
  ...baseFaults,
  ...withSetting('w1', ['--quorum', '3', '1', '1'], ['halves', 'one-link', 'paused', 'killed']),
  ...withSetting('sloppy', ['--sloppy-increments', 'yes'], ['halves']),
];

export function findFault(name: string): Fault {
  const found = allFaults.find((fault) => fault.name === name);
  if (found === undefined) throw new Error(`unknown fault ${name}`);
  return found;
}
