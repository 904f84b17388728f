/**
 * Determines which sibling a reader sees. Siblings are ranked by (order, timestamp, actor), which
 * depends only on the record, so every node picks the same winner. Tombstones and expired values
 * compete too: if one wins, the key reads as missing. The siblings of a counter are added up first,
 * and a HyperLogLog includes the concurrent ones.
 *
 * A collection beats every other kind, because its order does not reflect elements added later. If
 * the two sides of a network partition set different expiry times on a collection, the later expiry
 * wins.
 */

import { mergeCounterSiblings } from './counter-merge.ts';
import type { Timestamp } from './hybrid-clock.ts';
import { emptyRecord, type Record, type Sibling, siblingKind } from './record.ts';
import { holdsSketch, withConcurrentSketches } from './sketch-merge.ts';
import { compareDots } from './version-vector.ts';

function compareSiblings(a: Sibling, b: Sibling): number {
  const { collection } = siblingKind;
  const byKind = Number(a.kind === collection) - Number(b.kind === collection);
  if (byKind !== 0) return byKind;
  const byExpiry = a.kind === collection ? effectiveExpiry(a) - effectiveExpiry(b) : 0;
  return (
    byExpiry || a.order - b.order || a.dot.timestamp - b.dot.timestamp || a.dot.actor - b.dot.actor
  );
}

/** Returns the expiry time for comparison, with "no expiry" sorting last. */
function effectiveExpiry({ expireAtMs }: Sibling): number {
  return expireAtMs === 0 ? Number.MAX_SAFE_INTEGER : expireAtMs;
}

export function winningSibling(siblings: readonly Sibling[]): Sibling | undefined {
  let best: Sibling | undefined;
  for (const sibling of mergeCounterSiblings(siblings)) {
    if (best === undefined || compareSiblings(sibling, best) > 0) best = sibling;
  }
  return best !== undefined && siblings.length > 1 ? withConcurrentSketches(best, siblings) : best;
}

/** True if both records have the same winning sibling, or both have no siblings. */
export function haveSameWinner(a: Record, b: Record): boolean {
  const [one, other] = [winningSibling(a.siblings), winningSibling(b.siblings)];
  if (one === undefined || other === undefined) return one === other;
  if (one.counter === undefined && other.counter === undefined && !holdsSketch(one))
    return compareDots(one.dot, other.dot) === 0;
  // Every sibling can affect the value of a counter or a sketch.
  return haveSameSiblings(a, b);
}

export function haveSameSiblings({ siblings: a }: Record, { siblings: b }: Record): boolean {
  return (
    a.length === b.length &&
    a.every(({ dot }, at) => compareDots(dot, (b[at] as Sibling).dot) === 0)
  );
}

/** True once the clock has reached `expireAtMs`. A value of 0 means no expiry. */
export function isExpired(expireAtMs: number, nowMs: number): boolean {
  return expireAtMs !== 0 && expireAtMs <= nowMs;
}

function isLive(sibling: Sibling, nowMs: number): boolean {
  return sibling.kind !== siblingKind.tombstone && !isExpired(sibling.expireAtMs, nowMs);
}

/** True if the key holds a collection, even an expired one. */
export function holdsCollection({ siblings }: Record): boolean {
  return siblings.some(({ kind }) => kind === siblingKind.collection);
}

export function withoutCollections(record: Record): Record {
  if (!holdsCollection(record)) return record;
  const siblings = record.siblings.filter(({ kind }) => kind !== siblingKind.collection);
  return { vv: record.vv, siblings };
}

/**
 * Returns the sibling that a plain GET sees: the winner, unless it is a tombstone or has expired.
 */
export function visibleSibling(record: Record, nowMs: number): Sibling | undefined {
  const best = winningSibling(record.siblings);
  return best !== undefined && isLive(best, nowMs) ? best : undefined;
}

/** Returns all live siblings, newest first, as DYN.GET reports them. */
export function liveSiblings(record: Record, nowMs: number): readonly Sibling[] {
  return mergeCounterSiblings(record.siblings)
    .filter((sibling) => isLive(sibling, nowMs))
    .sort((a, b) => compareSiblings(b, a));
}

/**
 * Applies a database flush to a record by dropping the siblings ordered at or before the flush
 * timestamp. The version vector is dropped too if the flush covers the whole record.
 */
export function withoutFlushed(record: Record, flushTimestamp: Timestamp): Record {
  if (isFullyFlushed(record, flushTimestamp)) return emptyRecord;
  if (record.siblings.every(({ order }) => order > flushTimestamp)) return record;
  return { vv: record.vv, siblings: record.siblings.filter(({ order }) => order > flushTimestamp) };
}

/**
 * True if the flush timestamp covers every write that the record has seen. A replica can then drop
 * the record, because another replica's copy cannot resurrect anything.
 */
export function isFullyFlushed({ vv, siblings }: Record, flushTimestamp: Timestamp): boolean {
  return (
    flushTimestamp !== 0 &&
    vv.every(({ timestamp }) => timestamp <= flushTimestamp) &&
    siblings.every(({ order }) => order <= flushTimestamp)
  );
}
