/**
 * Copies a collection to another key for COPY, RENAME and MOVE. Large collections are written as a
 * snapshot ahead of the commit (commands/collections/snapshot-writes.ts).
 */

import { andThen, type MaybePromise } from '../../base/maybe-promise.ts';
import type { Update } from '../../model/strings/update.ts';
import { noExpireCondition } from '../../model/strings/update.ts';
import type { KeyElements } from '../../replication/transactions/key-elements.ts';
import { type DatabaseKey, databaseKeyId } from '../../replication/transactions/transaction.ts';
import type { ElementKind } from '../../storage/engine/element-keys.ts';
import { copyElementsSync, elementsToCopy, fillCollection } from '../collections/elements.ts';
import {
  shouldUseSnapshot,
  snapshotAttemptsFor,
  storeSnapshotChunks,
} from '../collections/snapshot-writes.ts';
import type { CommandContext } from '../core/command.ts';
import { notifyKeyChanged, recordWriteForWait } from '../keyspace/key-effects.ts';
import { type KeyEvent, keyEvents } from '../notifications/notifier.ts';
import { currentTransaction } from '../transactions/atomic-handler.ts';
import { throwCrossShardError } from '../transactions/cross-shard.ts';
import { anyKeyIsRemote, inDatabase } from '../transactions/key-operations.ts';

export interface CopyRequest {
  readonly from: DatabaseKey;
  readonly to: DatabaseKey;
  readonly kind: ElementKind;
  readonly expireAtMs: number;
  readonly onlyIfAbsent: boolean;
  readonly events: readonly KeyEvent[];
}

/** Returns false if `onlyIfAbsent` is set and the target exists. */
export function copyElements(call: CommandContext, request: CopyRequest): MaybePromise<boolean> {
  const { txn } = call;
  if (txn === undefined) return throwCrossShardError(call, [request.from, request.to]);
  const { from, to, kind, expireAtMs, onlyIfAbsent, events } = request;
  const { coordinator } = txn;
  return andThen(coordinator.read(to.db, to.key), (existing) => {
    if (onlyIfAbsent && existing !== undefined) return false;
    recordWriteForWait(call, to.db, to.key);
    const change = (update: Update): void => void coordinator.update(to.db, to.key, update);
    change({ kind: 'delete' });
    if (anyKeyIsRemote(call, [from.key, to.key])) {
      const elements = inDatabase(call, from.db, () => elementsToCopy(call, from.key));
      inDatabase(call, to.db, () => fillCollection(call, to.key, kind, elements));
    } else {
      const source = txn.anyElements(from.db, from.key);
      const target = txn.elements(to.db, to.key, kind);
      if (source !== undefined && !copyAsSnapshot(call, request, source, target))
        copyElementsSync(call, to, target, source);
    }
    if (expireAtMs !== 0) change({ kind: 'expire', expireAtMs, condition: noExpireCondition });
    notifyKeyChanged(call, to.db, to.key, [keyEvents.new, ...events]);
    return true;
  });
}

/**
 * Copies the source as a snapshot without blocking other clients. Returns false if no attempt
 * produced a usable copy.
 */
function copyAsSnapshot(
  call: CommandContext,
  { from, to }: CopyRequest,
  source: KeyElements,
  target: KeyElements,
): boolean {
  const txn = currentTransaction(call);
  const name = `copy of ${databaseKeyId(from.db, from.key)} to ${databaseKeyId(to.db, to.key)}`;
  for (
    let left = shouldUseSnapshot(call, source.size) ? snapshotAttemptsFor(source) : 0;
    left > 0;
    left -= 1
  ) {
    const { copy, fill } = txn.memoize(name, async () => {
      const fill = target.newSnapshotId();
      const copy = source.copyFor(target, call.deps.bulkLimits.chunkBytes);
      const { destination } = copy.elements;
      await storeSnapshotChunks(call, to, fill, destination, copy.elements.run());
      return { copy, fill };
    });
    // Keep the copy open until commit, because the source may change before a retry of the
    // transaction.
    txn.onCommit(() => copy.elements.end());
    if (target.installCopy(copy, fill, source)) return true;
  }
  return false;
}
