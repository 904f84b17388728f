/**
 * Finds the keys that a transaction overwrites without reading. Their old values are irrelevant, so
 * it may write them even while most of their owners are down, like a plain SET
 * (`TransactionOptions.ignoresValue`).
 */

import { RedisError } from '../../base/errors.ts';
import { hashableKey } from '../../base/hashable.ts';
import type { ErrorReply } from '../../redis/resp/reply.ts';
import type { DatabaseKey } from '../../replication/transactions/transaction.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import type { QueuedCommand } from '../core/command.ts';
import { isKeyword } from '../protocol/arguments.ts';

/** By command name, tests whether a request overwrites its second key unconditionally. */
const replacesTarget = new Map<string, (args: readonly Buffer[]) => boolean>([
  ['rename', () => true],
  ['copy', (args) => args.slice(3).some((word) => isKeyword(word, 'replace'))],
]);

/** True if the command may read undeclared keys, or cause later commands to do so. */
function mayReadUndeclaredKeys({ entry }: QueuedCommand): boolean {
  return entry.isScript || ['select', 'sort', 'sort_ro'].includes(entry.fullName);
}

/**
 * Returns the keys that are watched or are read before being overwritten. Undefined means that any
 * key may be read.
 */
function keysReadBy(
  commands: readonly QueuedCommand[],
  watched: readonly DatabaseKey[],
): ReadonlySet<string> | undefined {
  if (commands.some(mayReadUndeclaredKeys)) return undefined;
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

export class BlindWrites {
  readonly #db: number;
  readonly #commands: () => readonly QueuedCommand[];
  readonly #watched: readonly DatabaseKey[];
  /**
   * Undefined until `ignores` is first called, which means that every key so far was read from R
   * owners.
   */
  #analysis: { readonly read: ReadonlySet<string> | undefined } | undefined;

  constructor(
    db: number,
    commands: () => readonly QueuedCommand[],
    watched: readonly DatabaseKey[] = [],
  ) {
    this.#db = db;
    this.#commands = commands;
    this.#watched = watched;
  }

  readonly ignores = ({ db, key }: RecordKey): boolean => {
    this.#analysis ??= { read: keysReadBy(this.#commands(), this.#watched) };
    return db === this.#db && this.#analysis.read?.has(hashableKey(key)) === false;
  };

  /**
   * Aborts the transaction if a blind write failed, because later commands would see a value that
   * may not come from a quorum.
   */
  onCommandFailed({ entry, args }: QueuedCommand, { text }: ErrorReply): void {
    if (this.#analysis === undefined || entry.pathOf(args) !== 'overwrite') return;
    throw new RedisError(
      'CLUSTERDOWN the transaction was aborted because a write failed while owners are ' +
        `down: ${text}`,
    );
  }
}
