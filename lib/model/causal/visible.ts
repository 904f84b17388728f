/**
 * What a reader sees of a record at a moment. Siblings are ordered by (order, stamp, actor), a
 * function of the record alone, so every node picks the same one. Tombstones and expired values
 * take part: when one of them wins, the key reads as missing. A collection wins over all others,
 * because what was added to it since does not show in its order; and of its expiries, which two
 * sides of a split have set, the longest.
 */
import { emptyRecord, type Record, type Sibling, siblingKind } from './record.ts';
import type { Stamp } from './stamp-clock.ts';
import { compareDots } from './version-vector.ts';

function compareSiblings(a: Sibling, b: Sibling): number {
  const { collection } = siblingKind;
  const first = Number(a.kind === collection) - Number(b.kind === collection);
  if (first !== 0) return first;
  const longer = a.kind === collection ? lifeOf(a) - lifeOf(b) : 0;
  return longer || a.order - b.order || a.dot.stamp - b.dot.stamp || a.dot.actor - b.dot.actor;
}

/** Until when; never is the longest. */
function lifeOf({ expireAtMs }: Sibling): number {
  return expireAtMs === 0 ? Number.MAX_SAFE_INTEGER : expireAtMs;
}

export function winner(siblings: readonly Sibling[]): Sibling | undefined {
  let best: Sibling | undefined;
  for (const sibling of siblings) {
    if (best === undefined || compareSiblings(sibling, best) > 0) best = sibling;
  }
  return best;
}

/** Whether readers of the two records are shown the same write. */
export function showsSame(a: Record, b: Record): boolean {
  const [one, other] = [winner(a.siblings), winner(b.siblings)];
  if (one === undefined || other === undefined) return one === other;
  return compareDots(one.dot, other.dot) === 0;
}

/** 0 = never. An instant is over as soon as the wall clock shows it. */
export function isExpired(expireAtMs: number, nowMs: number): boolean {
  return expireAtMs !== 0 && expireAtMs <= nowMs;
}

function isLive(sibling: Sibling, nowMs: number): boolean {
  return sibling.kind !== siblingKind.tombstone && !isExpired(sibling.expireAtMs, nowMs);
}

/** Whether the key has elements, or had them until its time was over. */
export function holdsCollection({ siblings }: Record): boolean {
  return siblings.some(({ kind }) => kind === siblingKind.collection);
}

export function withoutCollections(record: Record): Record {
  if (!holdsCollection(record)) return record;
  const siblings = record.siblings.filter(({ kind }) => kind !== siblingKind.collection);
  return { vv: record.vv, siblings };
}

/** What a plain GET shows: the winner if it is a live value. */
export function visible(record: Record, nowMs: number): Sibling | undefined {
  const best = winner(record.siblings);
  return best !== undefined && isLive(best, nowMs) ? best : undefined;
}

/** What DYN.GET shows: every live value, newest first. */
export function liveSiblings(record: Record, nowMs: number): readonly Sibling[] {
  return record.siblings
    .filter((sibling) => isLive(sibling, nowMs))
    .sort((a, b) => compareSiblings(b, a));
}

/**
 * The record as seen after a flush: without siblings whose order is up to the flush stamp, and
 * without a memory of its own if the flush stamp says as much.
 */
export function withoutFlushed(record: Record, flushStamp: Stamp): Record {
  if (isForgotten(record, flushStamp)) return emptyRecord;
  if (record.siblings.every(({ order }) => order > flushStamp)) return record;
  return { vv: record.vv, siblings: record.siblings.filter(({ order }) => order > flushStamp) };
}

/**
 * True if the flush stamp alone hides everything the record has seen. A replica may then drop the
 * record, and another replica that still holds it brings nothing back.
 */
export function isForgotten({ vv, siblings }: Record, flushStamp: Stamp): boolean {
  return (
    flushStamp !== 0 &&
    vv.every(({ stamp }) => stamp <= flushStamp) &&
    siblings.every(({ order }) => order <= flushStamp)
  );
}
