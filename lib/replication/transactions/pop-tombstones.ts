/**
 * Lets a linked ring requeue a popped element without overriding another region's removal of it (rule:
 * requeues between regions). Every removal leaves a tombstone for the value that it saw. A requeue
 * replaces only the tombstone of its own pop, so any other one still hides the value.
 *
 * A `DEL` leaves no such tombstones, so it must cover every dot that a requeue may still use. Timestamps
 * are therefore divided into windows of `maxRequeues` ticks. The requeues of a value take successive
 * ticks of the window in which it was written, and a `DEL` takes the last tick of a window.
 *
 * The tombstone of a pop holds what is needed to restore the value as it was:
 *
 *   u8 version (1) | u8 region number | timestamp of the restored value | counter (counter-codec.ts)
 */

import { ByteReader } from '../../base/byte-reader.ts';
import { timestampBytes, writeTimestamp } from '../../base/bytes.ts';
import { StoreError } from '../../base/errors.ts';
import { counterTombstone } from '../../model/causal/counter-writes.ts';
import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import { isKeyTime, keyTimeDot, keyTimeOf } from '../../model/causal/key-times.ts';
import {
  type Record,
  replaceSibling,
  type Sibling,
  siblingKind,
} from '../../model/causal/record.ts';
import { coversDot, type Dot } from '../../model/causal/version-vector.ts';
import type { Counter } from '../../model/counters/counter.ts';
import { counterBytes, readCounter, writeCounter } from '../../model/counters/counter-codec.ts';

const version = 1;
const timestampOffset = 2;
/** Each `DEL` skips up to this many ticks, so a larger number would let a busy node's clock run ahead. */
export const maxRequeues = 32;

type KeyVersions = Pick<Record, 'vv'>;

export interface PopTombstone {
  readonly sibling: Sibling;
  readonly region: number;
  /** The timestamp of the popped value. A `DEL` of the key at or after it prevents the requeue. */
  readonly timestamp: Timestamp;
  readonly counter: Counter | undefined;
}

/**
 * `installedAt` is the time when the value's chunk took effect, if it is in one. The value keeps its
 * timestamp even if it has survived a later `DEL`, which then prevents its requeue. A newer timestamp
 * would also let it survive a `DEL` that has seen it.
 */
export function createPopTombstone(
  dot: Dot,
  popped: Sibling,
  region: number,
  installedAt: Timestamp = 0,
): Sibling {
  const requeuedAt = isKeyTime(popped.dot, 'deleted') ? popped.dot.timestamp : 0;
  const timestamp = Math.max(popped.order, installedAt, requeuedAt);
  const bytes = Buffer.allocUnsafe(timestampOffset + timestampBytes + counterBytes(popped.counter));
  bytes[0] = version;
  bytes[1] = region;
  writeCounter(bytes, writeTimestamp(bytes, timestamp, timestampOffset), popped.counter);
  return { ...counterTombstone(dot, popped), bytes };
}

/** Returns the tombstone of a pop in `region`, unless a later write has superseded it. */
export function findPopTombstone(
  element: Record,
  region: number,
  key: KeyVersions,
): PopTombstone | undefined {
  return activeTombstones(element, key)
    .filter(({ bytes }) => bytes.length > 0)
    .map(decodePopTombstone)
    .find((one) => one.region === region);
}

/**
 * True if a pop whose tombstone is missing must still be requeued, because it predates the link and has
 * left none. Otherwise, the pop has never been committed or is already undone, and some other removal
 * hides the element.
 */
export function mayRequeueWithoutTombstone(
  element: Record,
  key: KeyVersions,
  poppedAt: Timestamp,
  linkedSince: Timestamp,
): boolean {
  const isHidden = activeTombstones(element, key).length > 0;
  if (isHidden && element.vv.some(({ timestamp }) => timestamp > poppedAt)) return false;
  return poppedAt < linkedSince;
}

/**
 * Returns the element's record with the value in place of the pop's tombstone, or undefined if the key
 * has been deleted since the value was written, or its window is used up. The value's dot belongs to the
 * key time `deleted`, so a `DEL` that has not seen the requeue still supersedes it.
 */
export function undoPop(
  element: Record,
  key: KeyVersions,
  { counter, sibling, timestamp }: PopTombstone,
  bytes: Buffer,
): Record | undefined {
  const deletedAt = keyTimeOf(key, 'deleted');
  if (deletedAt >= timestamp) return undefined;
  const windowEnd = endOfRequeueWindow(timestamp);
  // A key time that precedes the value within its window must also precede the requeue.
  const supersededAt = Math.min(keyTimeOf(key, 'superseded'), timestamp - 1);
  const requeuedAt = keyTimeOf(element, 'deleted');
  const tick = Math.max(windowEnd - maxRequeues, deletedAt, supersededAt, requeuedAt) + 1;
  if (tick > windowEnd) return undefined;
  const dot = keyTimeDot('deleted', tick);
  const value = { dot, order: sibling.order, kind: siblingKind.value, expireAtMs: 0, bytes };
  return replaceSibling(element, sibling.dot, counter ? { ...value, counter } : value);
}

/** Returns the last tick that a requeue may use for a value with this timestamp. */
export function endOfRequeueWindow(timestamp: Timestamp): Timestamp {
  return timestamp - (timestamp % maxRequeues) + maxRequeues - 1;
}

function activeTombstones({ siblings }: Record, { vv }: KeyVersions): readonly Sibling[] {
  return siblings.filter(({ dot, kind }) => kind === siblingKind.tombstone && !coversDot(vv, dot));
}

function decodePopTombstone(sibling: Sibling): PopTombstone {
  const reader = new ByteReader('the tombstone of a pop', sibling.bytes);
  const found = reader.byte();
  if (found !== version) throw new StoreError('format', `pop tombstone format ${found}`);
  return {
    sibling,
    region: reader.byte(),
    timestamp: reader.timestamp(),
    counter: readCounter(reader),
  };
}
