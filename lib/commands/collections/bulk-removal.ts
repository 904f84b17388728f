/**
 * Removes many elements at once. A tombstone for each would block other clients, so the remaining
 * elements are instead copied to a new base snapshot in time slices. One small write then replaces
 * the collection (docs/internals/collections.md).
 */

import { notLoaded, RedisError, StoreError } from '../../base/errors.ts';
import { toHashableString } from '../../base/hashable.ts';
import { maxTrackedChanges } from '../../model/collections/elements.ts';
import type { Element, ElementOrder } from '../../model/collections/pages/ordering.ts';
import {
  RangeSelection,
  type RankSpan,
  type Selection,
} from '../../model/collections/selection.ts';
import type { KeyElements } from '../../replication/transactions/key-elements.ts';
import { databaseKeyId } from '../../replication/transactions/transaction.ts';
import type { CommandContext } from '../core/command.ts';
import { currentTransaction } from '../transactions/atomic-handler.ts';
import { mapWithHeartbeats } from './heartbeat-loops.ts';
import { shouldUseSnapshot, snapshotAttemptsFor, storeSnapshotChunks } from './snapshot-writes.ts';

/** A tombstone costs about as much as copying this many elements, or this many bytes. */
const copiesPerTombstone = 10;
const bytesPerTombstone = 8 * 1024;
/** More tombstones than this take too much memory, however expensive the copy is. */
const maxTombstones = 200_000;

export interface RemovalTarget {
  readonly call: CommandContext;
  readonly key: Buffer;
  readonly elements: KeyElements;
}

export function isBulkRemoval({ deps }: CommandContext, count: number): boolean {
  return count >= deps.bulkLimits.minBulkRemoval;
}

/** Removes disjoint spans of ranks. For `spare`, see `KeyElements.deleteAll`. */
export function removeSpans(
  target: RemovalTarget,
  order: ElementOrder,
  spans: readonly RankSpan[],
  spare: number,
): number {
  const { call, elements } = target;
  const ranked = elements.ranked(order);
  const clamped = spans
    .map(([from, to]): RankSpan => [Math.max(from, 0), Math.min(to, ranked.size)])
    .filter(([from, to]) => from < to);
  const count = clamped.reduce((sum, [from, to]) => sum + to - from, 0);
  if (
    isBulkRemoval(call, count) &&
    removeInBulk(target, new RangeSelection(ranked, order, clamped))
  )
    return count;
  const nameOf = ({ name }: Element) => ({ name });
  const removed = clamped.flatMap(([from, to]) =>
    mapWithHeartbeats(call, ranked.previews(from, to), nameOf),
  );
  elements.deleteAll(removed, spare);
  return count;
}

/** Removes distinct elements that exist. For `spare`, see `KeyElements.deleteAll`. */
export function removeElements(
  target: RemovalTarget,
  removed: readonly Pick<Element, 'name'>[],
  spare: number,
): void {
  const isBulk = isBulkRemoval(target.call, removed.length);
  if (!(isBulk && removeInBulk(target, target.elements.select(removed))))
    target.elements.deleteAll(removed, spare);
}

/** Removes the named elements, and returns how many existed. */
export function removeNamed(target: RemovalTarget, names: readonly string[]): number {
  const { call, elements } = target;
  if (isBulkRemoval(call, names.length)) {
    const existing = new Map<string, Pick<Element, 'name'>>();
    for (const name of names) {
      call.deps.health.heartbeat();
      if (elements.has(name)) existing.set(toHashableString(name), { name });
    }
    const selection = elements.select([...existing.values()]);
    if (isBulkRemoval(call, selection.count) && removeInBulk(target, selection))
      return selection.count;
  }
  let count = 0;
  for (const name of names) if (elements.delete(name) !== undefined) count += 1;
  return count;
}

/** Returns false, having changed nothing, if the elements must be removed one by one. */
function removeInBulk(target: RemovalTarget, removed: Selection): boolean {
  const { call, elements } = target;
  if (!elements.mayRewrite(removed.count)) return false;
  const kept = elements.size - removed.count;
  const keptBytes = (elements.textBytes * kept) / elements.size;
  if (!shouldUseSnapshot(call, kept)) {
    elements.keepAllBut(removed);
    return true;
  }
  const copyCost = Math.max(kept / copiesPerTombstone, keptBytes / bytesPerTombstone);
  const isWorthCopying = removed.count >= Math.min(copyCost, maxTombstones);
  // Storing chunks ahead needs the key's lock, which another node's transaction would hold.
  if (!isWorthCopying || call.session.keyEffects !== undefined) return false;
  for (let left = snapshotAttemptsFor(elements); left > 0; left -= 1) {
    const result = tryCopy(target, removed);
    if (result !== 'outdated') return result === 'done';
  }
  return false;
}

/** Replaces the collection's snapshot by one of its current elements. It makes a single attempt. */
export function rewriteSnapshot(target: RemovalTarget): void {
  const { call, elements } = target;
  const nothing = elements.select([]);
  const isSmall = elements.textBytes <= call.deps.bulkLimits.chunkBytes;
  if (isSmall && !shouldUseSnapshot(call, elements.size)) elements.keepAllBut(nothing);
  else tryCopy(target, nothing);
}

function tryCopy(
  { call, elements, key }: RemovalTarget,
  removed: Selection,
): 'done' | 'outdated' | 'failed' {
  const txn = currentTransaction(call);
  if (txn.isSpeculative) throw notLoaded;
  const { db } = call.session;
  const prepared = txn.memoize(`remainder of ${databaseKeyId(db, key)}`, async () => {
    const snapshot = elements.newSnapshotId();
    const copy = elements.copyFor(elements, call.deps.bulkLimits.chunkBytes, removed);
    const { destination } = copy.elements;
    try {
      await storeSnapshotChunks(
        call,
        { db, key: Buffer.from(key) },
        snapshot,
        destination,
        copy.elements.run(),
      );
      return { copy, snapshot, skipped: removed };
    } catch (error) {
      copy.elements.end();
      // A full disk, for example, has no space for the copy, but accepts tombstones.
      if (error instanceof RedisError || error instanceof StoreError) return undefined;
      throw error;
    }
  });
  if (prepared === undefined) return 'failed';
  const { copy, skipped, snapshot } = prepared;
  txn.onCommit(() => copy.elements.end());
  // The same command can select other elements now, because of writes during the copy.
  const reselected = elements.differences(skipped, removed, maxTrackedChanges);
  const mark = txn.mark();
  if (reselected && elements.installRemainder(copy, snapshot, removed, reselected)) return 'done';
  txn.revert(mark);
  return 'outdated';
}
