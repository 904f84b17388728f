/** All faults, in the order in which the suite runs them. */
import type { Fault } from './fault.ts';
import { networkFaults } from './network-faults.ts';
import { operationalFaults } from './operational-faults.ts';
import { processFaults } from './process-faults.ts';
import { storageFaults } from './storage-faults.ts';

export const allFaults: readonly Fault[] = [
  ...[...processFaults, ...networkFaults],
  ...[...storageFaults, ...operationalFaults],
];

export function findFault(name: string): Fault {
  const found = allFaults.find((fault) => fault.name === name);
  if (found === undefined) throw new Error(`unknown fault ${name}`);
  return found;
}
