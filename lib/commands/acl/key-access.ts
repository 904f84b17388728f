/**
 * Derives how a command accesses its keys (Redis' key-spec flags) from its command table entry and
 * the exceptions in `command-facts.ts`.
 */

import type { CommandEntry } from '../core/command.ts';
import { type Access, keyAccess } from '../metadata/command-facts.ts';
import { isWord } from '../protocol/arguments.ts';

const reads: Access = ['RO', 'access'];
const changes: Access = ['RW', 'access', 'update'];
/** Access flags for a destination key that follows a keyword, as in `STORE key`. */
export const replaces: Access = ['OW', 'update'];

/**
 * Returns the access flags for each of the command's keys in order. The last entry applies to all
 * remaining keys.
 */
export function accessesOf({ row, fullName }: CommandEntry): readonly Access[] {
  const known = keyAccess.get(fullName);
  if (known !== undefined) return known;
  const { flags, keyCountAt, keysBehind } = row;
  const isScript = keyCountAt !== undefined && !flags.includes('readonly');
  return [keysBehind === undefined && (isScript || flags.includes('write')) ? changes : reads];
}

/** Commands whose key access depends on their options. */
const chosenAccess: ReadonlyMap<string, (request: readonly Buffer[]) => Access> = new Map([
  ['set', (request) => (hasWord(request.slice(3), 'get') ? changes : replaces)],
  ['bitfield', (request) => (['set', 'incrby'].some((w) => hasWord(request, w)) ? changes : reads)],
]);

function hasWord(request: readonly Buffer[], word: string): boolean {
  return request.some((argument) => isWord(argument, word));
}

/** Returns the access flags for the key at index `at` among the request's keys. */
export function accessTo(entry: CommandEntry, at: number, request: readonly Buffer[]): Access {
  if (at > 0 && entry.row.targetsBehind !== undefined) return replaces;
  const accesses = accessesOf(entry);
  const chosen = chosenAccess.get(entry.fullName)?.(request);
  return chosen ?? accesses[Math.min(at, accesses.length - 1)] ?? reads;
}
