/** All faults, in the order in which the suite runs them. */
import type { Fault } from './fault.ts';
import { peopleFaults } from './faults-of-people.ts';
import { processFaults } from './faults-of-processes.ts';
import { storageFaults } from './faults-of-storage.ts';
import { networkFaults } from './faults-of-the-network.ts';

export const catalogue: readonly Fault[] = [
  ...[...processFaults, ...networkFaults],
  ...[...storageFaults, ...peopleFaults],
];

export function faultNamed(name: string): Fault {
  const found = catalogue.find((fault) => fault.name === name);
  if (found === undefined) throw new Error(`unknown fault ${name}`);
  return found;
}
