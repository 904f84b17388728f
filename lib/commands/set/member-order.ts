/**
 * The order of set members in replies. Members are returned in insertion order, except that small
 * integer sets are sorted, because Redis sorts intsets and applications have come to rely on it.
 */
import type { Element } from '../../model/collections/pages/ordering.ts';
import { fitsInt64 } from '../../model/strings/integers.ts';
import type { KeyElements } from '../../replication/transactions/key-elements.ts';

/** The default of Redis' `set-max-intset-entries`. */
const maxIntsetEntries = 512;
/** An integer of up to this many characters always fits in 64 bits. */
const maxSafeDigits = 18;

const integer = /^(?:0|-?[1-9]\d{0,18})$/;

export function orderedSetMembers(set: KeyElements): readonly Element[] {
  return sortIfIntset([...set]);
}

/** Sorts the members numerically if Redis would store them as an intset. They must be distinct. */
export function sortIfIntset(members: readonly Element[]): readonly Element[] {
  const isIntset = members.length <= maxIntsetEntries && members.every(isInteger);
  return isIntset ? members.toSorted(compareIntegers) : members;
}

function isInteger({ name }: Element): boolean {
  return integer.test(name) && (name.length <= maxSafeDigits || fitsInt64(BigInt(name)));
}

/**
 * Compares integers as strings to avoid losing precision. A longer string has a larger magnitude.
 */
function compareIntegers({ name: a }: Element, { name: b }: Element): number {
  const isNegative = a.startsWith('-');
  if (isNegative !== b.startsWith('-')) return isNegative ? -1 : 1;
  const distance = a.length - b.length || (a < b ? -1 : 1);
  return isNegative ? -distance : distance;
}
