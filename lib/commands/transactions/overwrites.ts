/**
 * The keys that commands only overwrite. What those hold makes no difference, so a unit of work may
 * write them while most of their owners are away, as a plain SET does (`UnitNeeds.ignores`).
 */

import { RedisError } from '../../base/errors.ts';
import { hashableKey } from '../../base/hashable.ts';
import type { ErrorReply } from '../../redis/resp/reply.ts';
import type { Key } from '../../replication/transactions/unit.ts';
import type { Place } from '../../storage/records/place.ts';
import type { QueuedCommand } from '../core/command.ts';
import { isWord } from '../protocol/arguments.ts';

/** Whether a command replaces its second key, whatever that holds. */
const replacesTarget = new Map<string, (args: readonly Buffer[]) => boolean>([
  ['rename', () => true],
  ['copy', (args) => args.slice(3).some((word) => isWord(word, 'replace'))],
]);

/** It may read keys that it does not name, or make later commands do so. */
function readsOthers({ entry }: QueuedCommand): boolean {
  return entry.isScript || ['select', 'sort', 'sort_ro'].includes(entry.fullName);
}

/** The keys that are watched, or read before they are overwritten; undefined: any. */
function keysReadBy(
  commands: readonly QueuedCommand[],
  watched: readonly Key[],
): ReadonlySet<string> | undefined {
  if (commands.some(readsOthers)) return undefined;
  const read = new Set(watched.map(({ key }) => hashableKey(key)));
  const overwritten = new Set<string>();
  for (const { entry, args } of commands) {
    const keys = entry.keysOf(args).map(hashableKey);
    const into = entry.pathOf(args) === 'overwrite' ? overwritten : read;
    const used = replacesTarget.get(entry.fullName)?.(args) === true ? keys.slice(0, 1) : keys;
    for (const key of used) if (!overwritten.has(key)) into.add(key);
  }
  return read;
}

export class Overwrites {
  readonly #db: number;
  readonly #commands: () => readonly QueuedCommand[];
  readonly #watched: readonly Key[];
  /** undefined: `ignores` has not been asked, so every key was read from R owners. */
  #found: { readonly read: ReadonlySet<string> | undefined } | undefined;

  constructor(db: number, commands: () => readonly QueuedCommand[], watched: readonly Key[] = []) {
    this.#db = db;
    this.#commands = commands;
    this.#watched = watched;
  }

  readonly ignores = ({ db, key }: Place): boolean => {
    this.#found ??= { read: keysReadBy(this.#commands(), this.#watched) };
    return db === this.#db && this.#found.read?.has(hashableKey(key)) === false;
  };

  /** This command has failed. If it was to overwrite a key, those behind it would read that. */
  failed({ entry, args }: QueuedCommand, { text }: ErrorReply): void {
    if (this.#found === undefined || entry.pathOf(args) !== 'overwrite') return;
    throw new RedisError(`CLUSTERDOWN owners are away, and a write has failed: ${text}`);
  }
}
