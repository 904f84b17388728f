/** Removes the expired fields of a hash with an ordinary replicated write (field-sweeper.ts). */
import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { DatabaseKey } from '../../replication/transactions/transaction.ts';
import { notifyCollectionChanged } from '../collections/elements.ts';
import type { CommandContext } from '../core/command.ts';
import { HashView } from '../keyspace/hash-view.ts';
import { hashEvent } from '../notifications/notifier.ts';
import { withNewSession } from '../replay/internal-context.ts';
import { contextInTransaction } from '../transactions/atomic-handler.ts';

/** One transaction removes at most this many fields individually, so that clients get their turn. */
const maxBatchFields = 500;

export function removeExpiredFields(
  background: CommandContext,
  { db, key }: DatabaseKey,
  r: number,
): MaybePromise<{ readonly removed: number; readonly hasMore: boolean }> {
  const parent = withNewSession(background, db);
  return parent.deps.keyspace.transactions.run({ keys: [{ db, key }], r }, (txn) => {
    const call = contextInTransaction(parent, txn);
    const elements = txn.anyElements(db, key);
    const hash = elements?.kind === 'hash' ? new HashView(call, elements) : undefined;
    // Another region may have extended a field's life in time.
    const expired = hash?.countExpiredBy(call.deps.cluster.regions?.completeUpToMs) ?? 0;
    if (hash === undefined || expired === 0) return { removed: 0, hasMore: false };
    const { size } = hash.elements;
    if (expired === size && hash.elements.mayRewrite(size)) hash.elements.clear();
    else
      for (const { name } of hash.expiredNames(Math.min(expired, maxBatchFields)))
        hash.elements.delete(name);
    const removed = size - hash.elements.size;
    notifyCollectionChanged(call, key, hashEvent('hexpired'), hash.elements);
    return { removed, hasMore: removed < expired };
  });
}
