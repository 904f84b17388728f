/** Decides which writes leave a time in their key's record (rule: key times). */

import { type Timestamp, timestampFromMs } from '../../model/causal/hybrid-clock.ts';
import { type KeyTime, keyTimeOf, withKeyTime } from '../../model/causal/key-times.ts';
import type { Record } from '../../model/causal/record.ts';
import { coversDot, joinVectors, newestTimestamp } from '../../model/causal/version-vector.ts';
import { holdsCollection } from '../../model/causal/visibility.ts';
import type { Update } from '../../model/strings/update.ts';
import { latestStringOrder } from '../../storage/records/provisional-mark.ts';
import type { StagedRecord } from '../../storage/replica/staged-record.ts';
import { isBlindSet } from '../operations/update-core.ts';
import type { KeyOwnersView } from './emptied-keys.ts';
import { endOfRequeueWindow } from './pop-tombstones.ts';

/** Returns the time that a client's update must leave, if any. Call this before the update. */
export function keyTimeFor(
  staged: StagedRecord,
  update: Update,
  owners: KeyOwnersView,
): KeyTime | undefined {
  const { recordKey } = staged;
  if (update.kind === 'set')
    return isBlindSet(update) && owners.mayMissWrites(recordKey) ? 'superseded' : undefined;
  // A client that has read the collection has not seen the elements that are yet to be requeued.
  if (update.kind !== 'delete' || update.onlyString || staged.accessedCollection) return undefined;
  const mayHavePop =
    owners.holdsPop(recordKey) || (!owners.areAllUp(recordKey) && staged.holdsCollection());
  return mayHavePop ? 'deleted' : undefined;
}

export function stampKeyTime(staged: StagedRecord, name: KeyTime, owners: KeyOwnersView): Record {
  return name === 'deleted' && owners.isLinked()
    ? withDeleteTime(staged, staged.record)
    : withKeyTime(staged.record, name, nowOf(staged, name));
}

/**
 * The time must cover every requeue of the covered elements, even if their writer's clock was ahead. This
 * node's later writes begin a new window, so that they can be requeued.
 */
function withDeleteTime(staged: StagedRecord, next: Record): Record {
  const ownWindowEnd = endOfRequeueWindow(nowOf(staged, 'deleted'));
  staged.stored.advanceClockTo?.(ownWindowEnd);
  const timestamp = Math.max(ownWindowEnd, endOfRequeueWindow(newestTimestamp(next.vv)));
  return withKeyTime(next, 'deleted', timestamp);
}

/** Sets the key times `ended` and `deleted`, where needed, on a write that leaves no collection. */
export function withEndTimes(
  staged: StagedRecord,
  next: Record,
  owners: KeyOwnersView | undefined,
): Record {
  if (owners === undefined || holdsCollection(next)) return next;
  const isDelete = owners.isLinked() && coversElements(staged, next);
  const record = isDelete ? withDeleteTime(staged, next) : next;
  if (!staged.holdsCollection()) return record;
  // A string always needs it, because a partition may have begun without being noticed yet.
  const isString = latestStringOrder(next.siblings) > 0;
  if (!isString && !owners.mayMissSloppyWrites(staged.recordKey)) return record;
  return withKeyTime(record, 'ended', nowOf(staged, 'ended'));
}

/**
 * True if `next` supersedes elements or their tombstones, which leaves nothing to block a requeue (rule:
 * requeues between regions). A snapshot does not count if `next` releases its markers, because each of
 * its elements then has a tombstone.
 */
function coversElements({ collection, elements, vv }: StagedRecord, next: Record): boolean {
  const isReleased = keyTimeOf(next, 'released') > keyTimeOf({ vv }, 'released');
  const before = isReleased ? joinVectors(vv, collection.snapshots) : vv;
  return elements.some((dot) => coversDot(next.vv, dot) && !coversDot(before, dot));
}

/** Timestamps run ahead after a crash, which must not supersede elements that are yet to be written. */
function nowOf(staged: StagedRecord, name: KeyTime): Timestamp {
  const { timestamp } = staged.issue(staged.vv);
  return name === 'superseded'
    ? Math.min(timestamp, timestampFromMs(staged.nowMs + 1) - 1)
    : timestamp;
}
