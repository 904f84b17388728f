/** Operations on everything that a dump contains: all databases and the function libraries. */

import { RedisError } from '../../base/errors.ts';
import { ErrorReply } from '../../redis/resp/reply.ts';
import { maxScanPageKeys } from '../../replication/operations/coordinator.ts';
import type { Command, CommandContext } from '../core/command.ts';
import { runInternal } from '../replay/internal-batch.ts';
import { buildRequest } from '../replay/replay-table.ts';
import { readStoredLibraries } from '../scripting/libraries.ts';

function allDatabases({ deps }: CommandContext): readonly number[] {
  return Array.from({ length: deps.settings.number('databases') }, (_, db) => db);
}

export async function isDatasetEmpty(call: CommandContext): Promise<boolean> {
  for (const db of allDatabases(call)) {
    const { keys, mayBeMore } = await call.coordinator.counts(db, 'whole ring');
    if (keys === 0 && mayBeMore !== true) continue;
    // The count is an estimate, and includes keys that have just expired.
    let cursor = 0n;
    do {
      const page = await call.coordinator.scan(db, cursor, maxScanPageKeys, {
        scope: 'whole ring',
      });
      if (page.keys.length > 0) return false;
      cursor = page.cursor;
    } while (cursor !== 0n);
  }
  return (await readStoredLibraries(call)).size === 0;
}

/** `call` must be an internal context. */
export async function flushDataset(call: CommandContext): Promise<void> {
  for (const request of [buildRequest('flushall'), buildRequest('function', 'flush')]) {
    const reply = await runInternal(call, 0, request);
    if (reply instanceof ErrorReply) throw new RedisError(reply.text, reply.code);
  }
}

export const isEmptyCommand: Command = {
  group: 'dynamo',
  since: '0.3.0',
  name: 'dyn.isempty',
  arity: 1,
  flags: ['admin', 'noscript', 'no_multi'],
  summary: 'Return 1 if the whole ring has no keys in any database and no functions',
  syntax: '',
  handler: (call) => isDatasetEmpty(call).then(Number),
};
