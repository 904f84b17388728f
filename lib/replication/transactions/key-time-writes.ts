/** Decides which writes leave a time in their key's record (rule: key times). */

import { type Timestamp, timestampFromMs } from '../../model/causal/hybrid-clock.ts';
import { type KeyTime, keyTimeOf, withKeyTime } from '../../model/causal/key-times.ts';
import type { Record } from '../../model/causal/record.ts';
import { coversDot } from '../../model/causal/version-vector.ts';
import { holdsCollection } from '../../model/causal/visibility.ts';
import type { Update } from '../../model/strings/update.ts';
import { latestStringOrder } from '../../storage/records/provisional-mark.ts';
import type { StagedRecord } from '../../storage/replica/staged-record.ts';
import { isBlindSet } from '../operations/update-core.ts';
import { type KeyOwnersView, mayBeRequeuedElsewhere } from './emptied-keys.ts';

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

export function stampKeyTime(staged: StagedRecord, name: KeyTime): Record {
  return withKeyTime(staged.record, name, nowOf(staged, name));
}

/** Sets the key times `ended` and `covered`, where needed, on a write that removes a collection. */
export function withEndTime(
  staged: StagedRecord,
  next: Record,
  owners: KeyOwnersView | undefined,
): Record {
  if (owners === undefined || holdsCollection(next) || !staged.holdsCollection()) return next;
  // A string always needs it, because a partition may have begun without being noticed yet.
  const isString = latestStringOrder(next.siblings) > 0;
  if (!isString && !owners.mayMissSloppyWrites(staged.recordKey)) return next;
  const ended = withKeyTime(next, 'ended', nowOf(staged, 'ended'));
  return coversPops(staged, next, owners)
    ? withKeyTime(ended, 'covered', keyTimeOf(ended, 'ended'))
    : ended;
}

/** True if `next` may supersede the tombstone of a pop (rule: requeues between regions). */
function coversPops(staged: StagedRecord, next: Record, owners: KeyOwnersView): boolean {
  if (!mayBeRequeuedElsewhere(staged.visibleCollectionKind, owners)) return false;
  return staged.elements.some((dot) => coversDot(next.vv, dot) && !coversDot(staged.vv, dot));
}

/** Timestamps run ahead after a crash, which must not supersede elements that are yet to be written. */
function nowOf(staged: StagedRecord, name: KeyTime): Timestamp {
  const { timestamp } = staged.issue(staged.vv);
  return name === 'superseded'
    ? Math.min(timestamp, timestampFromMs(staged.nowMs + 1) - 1)
    : timestamp;
}
