/** What commands do with their keys, by their rows and the exceptions of `command-facts.ts`. */

import type { CommandEntry } from '../core/command.ts';
import { type Access, keyAccess } from '../metadata/command-facts.ts';
import { isWord } from '../protocol/arguments.ts';

const reads: Access = ['RO', 'access'];
const changes: Access = ['RW', 'access', 'update'];
/** The access to a key that follows a word: `STORE key`. */
export const replaces: Access = ['OW', 'update'];

/** What the command does with its first key, its second, ...; the last is for all further ones. */
export function accessesOf({ row, fullName }: CommandEntry): readonly Access[] {
  const known = keyAccess.get(fullName);
  if (known !== undefined) return known;
  const { flags, keyCountAt, keysBehind } = row;
  const isScript = keyCountAt !== undefined && !flags.includes('readonly');
  return [keysBehind === undefined && (isScript || flags.includes('write')) ? changes : reads];
}

/** Commands whose options decide it. */
const chosenAccess: ReadonlyMap<string, (request: readonly Buffer[]) => Access> = new Map([
  ['set', (request) => (hasWord(request.slice(3), 'get') ? changes : replaces)],
  ['bitfield', (request) => (['set', 'incrby'].some((w) => hasWord(request, w)) ? changes : reads)],
]);

function hasWord(request: readonly Buffer[], word: string): boolean {
  return request.some((argument) => isWord(argument, word));
}

/** What the request does with the key at that place among its keys. */
export function accessTo(entry: CommandEntry, at: number, request: readonly Buffer[]): Access {
  if (at > 0 && entry.row.targetsBehind !== undefined) return replaces;
  const accesses = accessesOf(entry);
  const chosen = chosenAccess.get(entry.fullName)?.(request);
  return chosen ?? accesses[Math.min(at, accesses.length - 1)] ?? reads;
}
