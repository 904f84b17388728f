/**
 * The record algebra: these few functions alone decide which values survive.
 *
 * A record has a version vector (`vv`: which writes to the key the replica has seen) and the values
 * that no write has superseded yet (`siblings`). A dot that the vector covers and no sibling
 * carries names a write that was seen and superseded. Hence
 *
 *   merge(A, B).vv       = join(A.vv, B.vv)
 *   merge(A, B).siblings = those in both, or in one and not covered by the vector of the other
 *
 *   merge(A, B) = merge(B, A)     merge(A, merge(B, C)) = merge(merge(A, B), C)     merge(A, A) = A
 *
 * Invariant, asserted after every operation: the vector is sorted by actor, each actor once; the
 * siblings are sorted by dot, each dot once and covered by the record's own vector. An actor is
 * removed from a vector only after all owners have agreed to forget it (`pruned`). Source: Preguica
 * et al. (arXiv 1011.5808), dvvset.erl, riak_object.erl.
 */
import { assert } from '../../base/assert.ts';
import { u48Max } from '../../base/bytes.ts';
import type { Stamp } from './stamp-clock.ts';
import {
  compareDots,
  covered,
  type Dot,
  including,
  isDot,
  isStamp,
  join,
  nothingSeen,
  type VersionVector,
} from './version-vector.ts';

/**
 * Numeric codes are part of the stored format: append only, below 64. `collection`: the key has
 * elements, which are records of their own; the one byte of the sibling says of which kind.
 * `uncrated`, only beside or in the place of the value of an element: it is in a crate as well, and
 * what that says of it is over.
 */
export const siblingKind = { value: 1, tombstone: 2, collection: 3, uncrated: 4 } as const;
export type SiblingKind = (typeof siblingKind)[keyof typeof siblingKind];

export interface Sibling {
  readonly dot: Dot;
  /** Stamp of the write whose value this is; EXPIRE, PERSIST and GETEX keep the original's. */
  readonly order: Stamp;
  readonly kind: SiblingKind;
  /** Wall clock, ms since 1970, a u48; 0 = never. */
  readonly expireAtMs: number;
  readonly bytes: Buffer;
}

/** The replicated state of one (db, key[, element]); no siblings = deleted. */
export interface Record {
  readonly vv: VersionVector;
  /** Sorted by dot (actor, then stamp). */
  readonly siblings: readonly Sibling[];
}

export const emptyRecord: Record = { vv: nothingSeen, siblings: [] };

/**
 * Returns `a` itself if `b` has nothing new for it, so that callers can tell that nothing changed.
 */
export function merge(a: Record, b: Record): Record {
  if (a === b) return a;
  const vv = join(a.vv, b.vv);
  const siblings: Sibling[] = [];
  let i = 0;
  let j = 0;
  while (i < a.siblings.length || j < b.siblings.length) {
    const x = a.siblings[i];
    const y = b.siblings[j];
    const order = x === undefined ? 1 : y === undefined ? -1 : compareDots(x.dot, y.dot);
    if (order <= 0) i += 1;
    if (order >= 0) j += 1;
    if (order === 0 && x !== undefined && y !== undefined) siblings.push(oneOf(x, y));
    else if (order < 0 && x !== undefined && !covered(b.vv, x.dot)) siblings.push(x);
    else if (order > 0 && y !== undefined && !covered(a.vv, y.dot)) siblings.push(y);
  }
  const unchanged =
    vv === a.vv &&
    siblings.length === a.siblings.length &&
    siblings.every((sibling, index) => sibling === a.siblings[index]);
  return unchanged ? a : checked({ vv, siblings });
}

/**
 * Adds a write that has seen `context`: the siblings that the context covers go, the others stay.
 */
export function put(record: Record, context: VersionVector, sibling: Sibling): Record {
  const vv = including(join(record.vv, context), sibling.dot);
  return checked({ vv, siblings: withSibling(uncovered(record, context), sibling) });
}

/** The sibling that a plain SET creates. */
export function plainSibling(dot: Dot, bytes: Buffer, expireAtMs = 0): Sibling {
  return { dot, order: dot.stamp, kind: siblingKind.value, expireAtMs, bytes };
}

/** The same as put(record, record.vv, sibling), for a plain SET, and faster. */
export function putCoveringAll(record: Pick<Record, 'vv'>, sibling: Sibling): Record {
  assert(isStamp(sibling.order), 'an order is a stamp');
  assert(isExpiry(sibling.expireAtMs), 'an expiry is a u48, 0 for never');
  return { vv: including(record.vv, sibling.dot), siblings: [sibling] };
}

/** Deletes the siblings that `context` covers. This needs no dot: the vector remembers them. */
export function remove(record: Record, context: VersionVector): Record {
  const vv = join(record.vv, context);
  const siblings = uncovered(record, context);
  const unchanged = vv === record.vv && siblings.length === record.siblings.length;
  return unchanged ? record : checked({ vv, siblings });
}

/**
 * Replaces one sibling and keeps all others (EXPIRE, PERSIST, GETEX). A context cannot say "this
 * dot and not the actor's earlier ones", and need not: the record's own vector covers the old dot,
 * so a sibling that is missing here is superseded for every replica that merges this record.
 */
export function replace(record: Record, oldDot: Dot, sibling: Sibling): Record {
  const others = record.siblings.filter(({ dot }) => compareDots(dot, oldDot) !== 0);
  assert(others.length < record.siblings.length, 'a replaced sibling is in the record');
  return checked({ vv: including(record.vv, sibling.dot), siblings: withSibling(others, sibling) });
}

/**
 * Removes the actors that have no value left in the record. Safe only if every owner holds exactly
 * this record and no older copy exists anywhere: merging with one would bring its values back.
 */
export function pruned(record: Record): Record {
  const { vv, siblings } = record;
  if (isUncrated(record)) return record;
  const actors = new Set(siblings.map(({ dot }) => dot.actor));
  return checked({ vv: vv.filter(({ actor }) => actors.has(actor)), siblings });
}

/** The actors that have no value left in the record, and how much it has seen of them. */
export function pastOf(record: Record): VersionVector {
  const { vv, siblings } = record;
  if (isUncrated(record)) return nothingSeen;
  const actors = new Set(siblings.map(({ dot }) => dot.actor));
  return vv.filter(({ actor }) => !actors.has(actor));
}

/**
 * The record as if these writes had never been. Safe only once every owner has them in its past and
 * no older copy exists anywhere: merging with one would bring its values back.
 */
export function withoutPast(record: Record, past: VersionVector): Record {
  const vv = record.vv.filter((entry) => !covered(past, entry));
  if (vv.length === record.vv.length || isUncrated(record)) return record;
  return checked({ vv, siblings: record.siblings.filter(({ dot }) => !covered(past, dot)) });
}

/** Its vector says which crates it has seen: without that, what they hold of it would be back. */
function isUncrated({ siblings }: Record): boolean {
  return siblings.some(({ kind }) => kind === siblingKind.uncrated);
}

/** Says which part of the invariant the record breaks; undefined if it is sound. */
export function faultOf({ vv, siblings }: Record): string | undefined {
  let previous: Dot | undefined;
  for (const entry of vv) {
    if (!isDot(entry)) return 'a version vector has a bad dot';
    if (previous !== undefined && entry.actor <= previous.actor) {
      return 'a version vector is out of order';
    }
    previous = entry;
  }
  previous = undefined;
  let at = 0;
  for (const { dot, order, expireAtMs } of siblings) {
    if (!isDot(dot)) return 'a sibling has a bad dot';
    if (!isStamp(order)) return 'a sibling has a bad order';
    if (!isExpiry(expireAtMs)) return 'a sibling has a bad expiry';
    if (previous !== undefined && compareDots(dot, previous) <= 0)
      return 'siblings are out of order';
    previous = dot;
    while ((vv[at]?.actor ?? dot.actor) < dot.actor) at += 1;
    const entry = vv[at];
    if (entry?.actor !== dot.actor || entry.stamp < dot.stamp) {
      return 'a sibling is not covered by its version vector';
    }
  }
  return undefined;
}

function isExpiry(expireAtMs: number): boolean {
  return Number.isInteger(expireAtMs) && expireAtMs >= 0 && expireAtMs <= u48Max;
}

function checked(record: Record): Record {
  const fault = faultOf(record);
  assert(fault === undefined, fault ?? '');
  return record;
}

function uncovered(record: Record, context: VersionVector): readonly Sibling[] {
  if (context === record.vv) return [];
  return record.siblings.filter(({ dot }) => !covered(context, dot));
}

function withSibling(siblings: readonly Sibling[], sibling: Sibling): readonly Sibling[] {
  const at = siblings.findIndex(({ dot }) => compareDots(dot, sibling.dot) > 0);
  return siblings.toSpliced(at < 0 ? siblings.length : at, 0, sibling);
}

/**
 * Chooses between two siblings with one dot. They are the same write, hence equal. If a bug or
 * undetected damage makes them differ, all replicas must still choose the same one: the greater in
 * (order, kind, expiry, bytes).
 */
function oneOf(a: Sibling, b: Sibling): Sibling {
  if (a === b) return a;
  const difference =
    a.order - b.order ||
    a.kind - b.kind ||
    a.expireAtMs - b.expireAtMs ||
    Buffer.compare(a.bytes, b.bytes);
  return difference >= 0 ? a : b;
}
