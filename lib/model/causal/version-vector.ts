/**
 * Version vectors, which track the writes that a record or a client has seen. An actor's timestamps
 * only increase, and a record that has seen one write has seen all of that actor's earlier writes
 * to the key (rule: actor lifetime), so one timestamp per actor is enough.
 *
 * A vector is an immutable array sorted by actor. Most have one entry and few have more than three,
 * so linear scans are faster than a map. To avoid allocation, `joinVectors` returns one of its
 * arguments whenever possible.
 *
 *   join(a, b) = join(b, a)     join(a, join(b, c)) = join(join(a, b), c)     join(a, a) = a
 *   covers(join(a, b), dot) = covers(a, dot) or covers(b, dot)
 */
import { assert } from '../../base/assert.ts';
import { maxU48 } from '../../base/bytes.ts';
import { type Timestamp, timestampToMs } from './hybrid-clock.ts';

/** The 48-bit ID under which a node writes a key. Assigned in storage/records/actor-allocator.ts. */
export type Actor = number;

/** Uniquely identifies a write. */
export interface Dot {
  readonly actor: Actor;
  readonly timestamp: Timestamp;
}

/**
 * The highest timestamp seen from each actor. Sorted by actor, without duplicates; timestamps are
 * positive.
 */
export type VersionVector = readonly Dot[];

export const emptyVersionVector: VersionVector = [];

export type CausalOrder = 'equal' | 'before' | 'after' | 'concurrent';

/** Compares dots in canonical order: by actor, then by timestamp. */
export function compareDots(a: Dot, b: Dot): number {
  return a.actor - b.actor || a.timestamp - b.timestamp;
}

export function coversDot(vv: VersionVector, dot: Dot): boolean {
  for (const entry of vv) {
    if (entry.actor >= dot.actor)
      return entry.actor === dot.actor && entry.timestamp >= dot.timestamp;
  }
  return false;
}

/**
 * Returns the causal order of `a` relative to `b`; 'before' means that `b` strictly dominates `a`.
 */
export function compareVersions(a: VersionVector, b: VersionVector): CausalOrder {
  let aHasMore = false;
  let bHasMore = false;
  let i = 0;
  let j = 0;
  while (i < a.length || j < b.length) {
    const x = a[i];
    const y = b[j];
    if (y === undefined || (x !== undefined && x.actor < y.actor)) {
      aHasMore = true;
      i += 1;
    } else if (x === undefined || x.actor > y.actor) {
      bHasMore = true;
      j += 1;
    } else {
      if (x.timestamp > y.timestamp) aHasMore = true;
      if (x.timestamp < y.timestamp) bHasMore = true;
      i += 1;
      j += 1;
    }
  }
  if (aHasMore) return bHasMore ? 'concurrent' : 'after';
  return bHasMore ? 'before' : 'equal';
}

/**
 * Returns the pointwise maximum. The result is `a` itself if it covers `b`, otherwise `b` itself if
 * it covers `a`.
 */
export function joinVectors(a: VersionVector, b: VersionVector): VersionVector {
  if (a === b) return a;
  const comparison = compareVersions(a, b);
  if (comparison === 'before') return b;
  if (comparison !== 'concurrent') return a;
  const joined: Dot[] = [];
  let i = 0;
  let j = 0;
  while (i < a.length || j < b.length) {
    const x = a[i];
    const y = b[j];
    if (y === undefined || (x !== undefined && x.actor < y.actor)) {
      if (x !== undefined) joined.push(x);
      i += 1;
    } else if (x === undefined || x.actor > y.actor) {
      joined.push(y);
      j += 1;
    } else {
      joined.push(x.timestamp >= y.timestamp ? x : y);
      i += 1;
      j += 1;
    }
  }
  return joined;
}

/** Returns the vector extended with `dot`, which it must not already cover. */
export function withDot(vv: VersionVector, dot: Dot): VersionVector {
  let at = 0;
  for (const entry of vv) {
    if (entry.actor >= dot.actor) break;
    at += 1;
  }
  const existing = vv[at];
  if (existing?.actor !== dot.actor) return vv.length === 0 ? [dot] : vv.toSpliced(at, 0, dot);
  assert(
    dot.timestamp > existing.timestamp,
    'a write must have a timestamp above all earlier writes of its actor to the key',
  );
  return vv.length === 1 ? [dot] : vv.with(at, dot);
}

/** Returns the entries that are identical in both vectors. */
export function commonDots(a: VersionVector, b: VersionVector): VersionVector {
  const timestamps = new Map(b.map(({ actor, timestamp }) => [actor, timestamp]));
  return a.filter(({ actor, timestamp }) => timestamps.get(actor) === timestamp);
}

/**
 * Builds a vector from unsorted and possibly duplicate dots, since incoming messages are not
 * trusted to be sorted.
 */
export function makeVersionVector(dots: readonly Dot[]): VersionVector {
  const vv: Dot[] = [];
  for (const dot of [...dots].sort(compareDots)) {
    assert(isDot(dot), 'a dot must have a 48-bit actor and a positive timestamp');
    if (vv.at(-1)?.actor === dot.actor) vv.pop();
    vv.push(dot);
  }
  return vv;
}

/** Returns 0 for an empty vector. */
export function newestTimestamp(vv: VersionVector): Timestamp {
  return Math.max(0, ...vv.map(({ timestamp }) => timestamp));
}

export function isDot({ actor, timestamp }: Dot): boolean {
  return Number.isInteger(actor) && actor >= 0 && actor <= maxU48 && isTimestamp(timestamp);
}

export function isTimestamp(timestamp: number): boolean {
  return Number.isSafeInteger(timestamp) && timestamp > 0;
}

/**
 * Returns, for each actor, its ID as 12 hex digits and the time of its latest write in Unix
 * milliseconds.
 */
export function describeVersions(vv: VersionVector): readonly (readonly [string, number])[] {
  return vv.map(({ actor, timestamp }) => [
    actor.toString(16).padStart(12, '0'),
    timestampToMs(timestamp),
  ]);
}
