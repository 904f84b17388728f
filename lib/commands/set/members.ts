/**
 * The order in which sets show their members: as they came, but small sets of integers from the
 * lowest to the highest, because Redis keeps those sorted and programs have come to rely on it.
 */
import type { Element } from '../../model/collections/ordering.ts';
import { fitsInt64 } from '../../model/strings/integers.ts';
import type { KeyElements } from '../../replication/transactions/key-elements.ts';

/** The default of Redis' `set-max-intset-entries`. */
const integersMax = 512;
/** Any integer with so many characters fits 64 bits. */
const shortLength = 18;

const integer = /^(?:0|-?[1-9]\d{0,18})$/;

export function membersOf(set: KeyElements): readonly Element[] {
  return inOrder([...set]);
}

/** `members` are all different. */
export function inOrder(members: readonly Element[]): readonly Element[] {
  const isSorted = members.length <= integersMax && members.every(isInteger);
  return isSorted ? members.toSorted(compareIntegers) : members;
}

/** Whether all members are integers, and few. */
export function isSorted(set: KeyElements): boolean {
  if (set.size > integersMax) return false;
  for (const member of set) if (!isInteger(member)) return false;
  return true;
}

function isInteger({ name }: Element): boolean {
  return integer.test(name) && (name.length <= shortLength || fitsInt64(BigInt(name)));
}

/** As text, so that no integer is too large: the longer one is farther from zero. */
function compareIntegers({ name: a }: Element, { name: b }: Element): number {
  const isNegative = a.startsWith('-');
  if (isNegative !== b.startsWith('-')) return isNegative ? -1 : 1;
  const distance = a.length - b.length || (a < b ? -1 : 1);
  return isNegative ? -distance : distance;
}
