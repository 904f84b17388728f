/** All faults, in the order in which the suite runs them. */
import type { Fault } from './fault.ts';
import { operationalFaults } from './faults-of-people.ts';
import { processFaults } from './faults-of-processes.ts';
import { storageFaults } from './faults-of-storage.ts';
import { networkFaults } from './faults-of-the-network.ts';

export const allFaults: readonly Fault[] = [
  ...[...processFaults, ...networkFaults],
  ...[...storageFaults, ...operationalFaults],
];

export function findFault(name: string): Fault {
  const found = allFaults.find((fault) => fault.name === name);
  if (found === undefined) throw new Error(`unknown fault ${name}`);
  return found;
}
