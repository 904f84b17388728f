/**
 * Frees the chunks of a collection that is being drained. Chunks never change, so once half of a snapshot
 * is dead, the coordinator rewrites the rest like a bulk removal of nothing. Each copy is thus paid for by
 * as many removals as it has elements.
 */

import type { MaybePromise } from '../../base/maybe-promise.ts';
import { sleepFor } from '../../base/runtime/interfaces.ts';
import { maxTrackedChanges } from '../../model/collections/elements.ts';
import type { KeyElements } from '../../replication/transactions/key-elements.ts';
import type { DatabaseKey } from '../../replication/transactions/transaction.ts';
import { rewriteSnapshot } from '../collections/bulk-removal.ts';
import type { CommandContext } from '../core/command.ts';
import { withNewSession } from '../replay/internal-context.ts';
import { contextInTransaction } from '../transactions/atomic-handler.ts';

const observationMs = 250;
/** A low estimate of how fast a busy node copies. */
const copiedElementsPerMs = 30;
const copiedBytesPerMs = 10_000;

/** Returns false if the collection is changing too fast to be copied. */
export function compactSnapshot(
  background: CommandContext,
  { db, key }: DatabaseKey,
  r: number,
): MaybePromise<boolean> {
  const parent = withNewSession(background, db);
  const { bulkLimits, keyspace } = parent.deps;
  return keyspace.transactions.run({ keys: [{ db, key }], r }, (txn) => {
    const call = contextInTransaction(parent, txn);
    const elements = txn.anyElements(db, key);
    if (elements === undefined || elements.kind === 'string') return true;
    if (!elements.isSnapshotMostlyDead(bulkLimits.chunkBytes, bulkLimits.minBulkRemoval))
      return true;
    // Further removals cause another check, when all owners may be up again.
    if (!elements.mayRewrite(0)) return true;
    if (!txn.memoize('pace', () => isCalmEnough(call, elements))) return false;
    rewriteSnapshot({ call, key, elements });
    return true;
  });
}

/** Too many concurrent changes abort a copy, and its unused chunks then remain for an hour. */
async function isCalmEnough({ deps }: CommandContext, elements: KeyElements): Promise<boolean> {
  const { size, textBytes } = elements;
  const copyMs = Math.max(size / copiedElementsPerMs, textBytes / copiedBytesPerMs);
  const changed = new Set<string>();
  const unwatch = elements.watch(changed);
  await sleepFor(deps.system.timers, observationMs);
  unwatch();
  return (changed.size / observationMs) * copyMs <= maxTrackedChanges / 2;
}
