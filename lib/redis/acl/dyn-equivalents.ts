/**
 * Finds restrictions that a DYN command bypasses. Rules written for Redis do not mention these
 * commands, so `+@all -del` still lets the user delete keys with DYN.DEL.
 */
import { lowerAscii, splitAscii, trimAscii } from '../../base/ascii.ts';
import type { UserPermissions } from './permissions.ts';

const equivalents: { readonly [dynCommand: string]: readonly string[] } = {
  // With FIELD it reads one element of any collection.
  'dyn.get': ['get', 'hget', 'lindex', 'sismember', 'zscore', 'xrange'],
  'dyn.put': ['set'],
  'dyn.del': ['del', 'unlink'],
  'dyn.load': ['restore', 'function|restore'],
  'dyn.ring|status': ['cluster|nodes'],
  'dyn.ring|join': ['cluster|meet'],
  'dyn.ring|leave': ['cluster|forget'],
  'dyn.ring|remove': ['cluster|forget'],
  'dyn.ring|weight': ['cluster|setslot'],
};

export interface Bypass {
  /** A Redis command that a selector denies. */
  readonly denied: string;
  /** The equivalent DYN command, which the same selector allows. */
  readonly allowed: string;
}

/** The bypasses that `rules` have opened, except for DYN commands that they grant by name. */
export function newBypasses(
  before: UserPermissions | undefined,
  after: UserPermissions,
  rules: readonly string[],
): readonly Bypass[] {
  const words = new Set(rules.flatMap((rule) => splitAscii(lowerAscii(trimAscii(rule, '()')))));
  return Object.entries(equivalents)
    .filter(([name]) => !words.has(`+${name}`) && !words.has(`+${name.split('|')[0]}`))
    .flatMap(([allowed, names]) => names.map((denied) => ({ denied, allowed })))
    .filter((bypass) => isOpen(after, bypass) && !(before && isOpen(before, bypass)));
}

function isOpen({ selectors }: UserPermissions, { denied, allowed }: Bypass): boolean {
  return selectors.some(({ commands }) => commands.has(allowed) && !commands.has(denied));
}
