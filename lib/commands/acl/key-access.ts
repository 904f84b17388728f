/**
 * Derives how a command accesses its keys (Redis' key-spec flags) from its command table entry and
 * the exceptions in `command-attributes.ts`.
 */

import type { CommandEntry } from '../core/command.ts';
import { type KeyAccessFlags, keyAccess } from '../metadata/command-attributes.ts';
import { isKeyword } from '../protocol/arguments.ts';

const readAccess: KeyAccessFlags = ['RO', 'access'];
const updateAccess: KeyAccessFlags = ['RW', 'access', 'update'];
/** Access flags for a destination key that follows a keyword, as in `STORE key`. */
export const overwriteAccess: KeyAccessFlags = ['OW', 'update'];

/**
 * Returns the access flags for each of the command's keys in order. The last entry applies to all
 * remaining keys.
 */
export function keyAccessFlagsOf({ row, fullName }: CommandEntry): readonly KeyAccessFlags[] {
  const known = keyAccess.get(fullName);
  if (known !== undefined) return known;
  const { flags, keyCountAt, keysAfter } = row;
  const isScript = keyCountAt !== undefined && !flags.includes('readonly');
  return [
    keysAfter === undefined && (isScript || flags.includes('write')) ? updateAccess : readAccess,
  ];
}

/** Commands whose key access depends on their options. */
const accessByOptions: ReadonlyMap<string, (request: readonly Buffer[]) => KeyAccessFlags> =
  new Map([
    ['set', (request) => (hasWord(request.slice(3), 'get') ? updateAccess : overwriteAccess)],
    [
      'bitfield',
      (request) => (['set', 'incrby'].some((w) => hasWord(request, w)) ? updateAccess : readAccess),
    ],
  ]);

function hasWord(request: readonly Buffer[], word: string): boolean {
  return request.some((argument) => isKeyword(argument, word));
}

/** Returns the access flags for the key at index `at` among the request's keys. */
export function keyAccessAt(
  entry: CommandEntry,
  at: number,
  request: readonly Buffer[],
): KeyAccessFlags {
  if (at > 0 && entry.row.targetsAfter !== undefined) return overwriteAccess;
  const accesses = keyAccessFlagsOf(entry);
  const chosen = accessByOptions.get(entry.fullName)?.(request);
  return chosen ?? accesses[Math.min(at, accesses.length - 1)] ?? readAccess;
}
