/**
 * Operations on replicated records (dotted version vectors). These functions alone determine which
 * values survive a write or a merge.
 *
 * A record has a version vector (`vv`, the writes to the key that the replica has seen) and the
 * values that no write has superseded yet (`siblings`). A dot that the vector covers but no sibling
 * carries identifies a superseded write. Therefore:
 *
 *   merge(A, B).vv       = join(A.vv, B.vv)
 *   merge(A, B).siblings = siblings in both, or in one and not covered by the other's vector
 *
 *   merge(A, B) = merge(B, A)     merge(A, merge(B, C)) = merge(merge(A, B), C)     merge(A, A) = A
 *
 * Invariant, asserted after every operation: the vector is sorted by actor without duplicates, and
 * the siblings are sorted by dot, unique, and covered by the record's own vector. An actor is
 * removed from a vector only after all owners have agreed to prune it (`pruneDots`). Sources:
 * Preguica et al. (arXiv 1011.5808), dvvset.erl, riak_object.erl.
 */

import { assert } from '../../base/assert.ts';
import { maxU48, readU48 } from '../../base/bytes.ts';
import type { Counter } from '../counters/counter.ts';
import type { Timestamp } from './hybrid-clock.ts';
import {
  compareDots,
  coversDot,
  type Dot,
  emptyVersionVector,
  isDot,
  isTimestamp,
  joinVectors,
  type VersionVector,
  withDot,
} from './version-vector.ts';

/**
 * These codes are stored on disk: only append new ones, and keep them below 64.
 *
 * `collection` means that the key has elements; the sibling's first byte is the collection type.
 * `chunkOverride` appears only in element records, next to or instead of the value. It means that a
 * chunk also contains the element and that the chunk's copy is obsolete.
 */
export const siblingKind = { value: 1, tombstone: 2, collection: 3, chunkOverride: 4 } as const;
export type SiblingKind = (typeof siblingKind)[keyof typeof siblingKind];

export interface Sibling {
  readonly dot: Dot;
  /**
   * Timestamp of the write that produced the value, used to rank siblings. EXPIRE, PERSIST,
   * GETEX and the increments of a counter preserve it.
   */
  readonly order: Timestamp;
  readonly kind: SiblingKind;
  /** Expiry time in Unix milliseconds (a u48), or 0 for no expiry. */
  readonly expireAtMs: number;
  readonly bytes: Buffer;
  /** Present on a value that was incremented, and on the values and tombstones that replace it. */
  readonly counter?: Counter;
}

export function hasCounter(siblings: readonly Sibling[]): boolean {
  for (const { counter } of siblings) if (counter !== undefined) return true;
  return false;
}

/** The stored code of a collection that holds the segments of a string (model/strings/segments.ts). */
export const segmentsKind = 7;

export function hasSegments({
  kind,
  bytes,
}: {
  readonly kind?: unknown;
  readonly bytes: Buffer;
}): boolean {
  return kind === siblingKind.collection && bytes[0] === segmentsKind;
}

/** True if the sibling is a collection's metadata and contains elements (storage/records/packs.ts). */
export function hasPacks({ kind, bytes }: Sibling): boolean {
  return kind === siblingKind.collection && startsWithPacks(bytes);
}

export function startsWithPacks(metadata: Buffer): boolean {
  return metadata.length >= 7 && readU48(metadata, 1) === 0;
}

/** True if the record has no sibling other than a tombstone. */
export function isRemoval({ siblings }: Record): boolean {
  return siblings.every(({ kind }) => kind === siblingKind.tombstone);
}

/** The replicated state of a key or a collection element. A record without siblings is deleted. */
export interface Record {
  readonly vv: VersionVector;
  /** Sorted by dot (actor, then timestamp). */
  readonly siblings: readonly Sibling[];
}

export const emptyRecord: Record = { vv: emptyVersionVector, siblings: [] };

/**
 * Merges two copies of a record. Returns `a` itself if `b` adds nothing, so callers can detect a
 * no-op by identity.
 */
export function mergeRecords(a: Record, b: Record): Record {
  if (a === b) return a;
  const vv = joinVectors(a.vv, b.vv);
  const siblings: Sibling[] = [];
  let i = 0;
  let j = 0;
  while (i < a.siblings.length || j < b.siblings.length) {
    const x = a.siblings[i];
    const y = b.siblings[j];
    const order = x === undefined ? 1 : y === undefined ? -1 : compareDots(x.dot, y.dot);
    if (order <= 0) i += 1;
    if (order >= 0) j += 1;
    if (order === 0 && x !== undefined && y !== undefined) siblings.push(breakTie(x, y));
    else if (order < 0 && x !== undefined && !coversDot(b.vv, x.dot)) siblings.push(x);
    else if (order > 0 && y !== undefined && !coversDot(a.vv, y.dot)) siblings.push(y);
  }
  const unchanged =
    vv === a.vv &&
    siblings.length === a.siblings.length &&
    siblings.every((sibling, index) => sibling === a.siblings[index]);
  return unchanged ? a : assertValid({ vv, siblings });
}

/** Adds `sibling` and removes the siblings that `context` covers. Concurrent siblings are kept. */
export function putSibling(record: Record, context: VersionVector, sibling: Sibling): Record {
  const vv = withDot(joinVectors(record.vv, context), sibling.dot);
  return assertValid({ vv, siblings: withSibling(concurrentSiblings(record, context), sibling) });
}

/** The sibling that a plain SET creates. */
export function plainSibling(dot: Dot, bytes: Buffer, expireAtMs = 0): Sibling {
  return { dot, order: dot.timestamp, kind: siblingKind.value, expireAtMs, bytes };
}

/**
 * Fast path for a plain SET: equivalent to `putSibling` with the record's own vector as the
 * context.
 */
export function putCoveringAll(record: Pick<Record, 'vv'>, sibling: Sibling): Record {
  assert(isTimestamp(sibling.order), 'sibling order must be a valid timestamp');
  assert(isExpiry(sibling.expireAtMs), 'expiry must be a u48, or 0 for none');
  return { vv: withDot(record.vv, sibling.dot), siblings: [sibling] };
}

/**
 * Deletes the siblings that `context` covers. No new dot is needed, because the vector still covers
 * their dots.
 */
export function removeSiblings(record: Record, context: VersionVector): Record {
  const vv = joinVectors(record.vv, context);
  const siblings = concurrentSiblings(record, context);
  const unchanged = vv === record.vv && siblings.length === record.siblings.length;
  return unchanged ? record : assertValid({ vv, siblings });
}

/**
 * Replaces one sibling and keeps the others (EXPIRE, PERSIST, GETEX). A context cannot cover one
 * dot without also covering the actor's earlier dots, but no context is needed: the record's vector
 * covers the old dot, so any replica that merges this record treats the missing sibling as
 * superseded.
 */
export function replaceSibling(record: Record, oldDot: Dot, sibling: Sibling): Record {
  const others = record.siblings.filter(({ dot }) => compareDots(dot, oldDot) !== 0);
  assert(others.length < record.siblings.length, 'the sibling to replace must be in the record');
  return assertValid({
    vv: withDot(record.vv, sibling.dot),
    siblings: withSibling(others, sibling),
  });
}

/**
 * Returns the version vector entries of the actors that no longer have a sibling in the record. An
 * element must keep those of its key's `snapshots`, or their copy of it would reappear.
 */
export function prunableDots(
  { vv, siblings }: Record,
  snapshots: VersionVector = emptyVersionVector,
): VersionVector {
  const actors = new Set(
    [...siblings.map(({ dot }) => dot), ...snapshots].map(({ actor }) => actor),
  );
  return vv.filter(({ actor }) => !actors.has(actor));
}

/**
 * Removes all trace of the writes that `prunable` covers. This is safe only once they are
 * superseded on every owner and no older copy exists, because merging an older copy would resurrect
 * its values.
 */
export function pruneDots(record: Record, prunable: VersionVector): Record {
  const vv = record.vv.filter((entry) => !coversDot(prunable, entry));
  if (vv.length === record.vv.length) return record;
  return assertValid({
    vv,
    siblings: record.siblings.filter(({ dot }) => !coversDot(prunable, dot)),
  });
}

/** Describes how the record violates the invariant, or returns undefined if it is valid. */
export function findRecordViolation({ vv, siblings }: Record): string | undefined {
  let previous: Dot | undefined;
  for (const entry of vv) {
    if (!isDot(entry)) return 'version vector has an invalid dot';
    if (previous !== undefined && entry.actor <= previous.actor) {
      return 'version vector is out of order';
    }
    previous = entry;
  }
  previous = undefined;
  let at = 0;
  for (const { dot, order, expireAtMs } of siblings) {
    if (!isDot(dot)) return 'sibling has an invalid dot';
    if (!isTimestamp(order)) return 'sibling has an invalid order timestamp';
    if (!isExpiry(expireAtMs)) return 'sibling has an invalid expiry';
    if (previous !== undefined && compareDots(dot, previous) <= 0)
      return 'siblings are out of order';
    previous = dot;
    while ((vv[at]?.actor ?? dot.actor) < dot.actor) at += 1;
    const entry = vv[at];
    if (entry?.actor !== dot.actor || entry.timestamp < dot.timestamp) {
      return 'sibling is not covered by its version vector';
    }
  }
  return undefined;
}

function isExpiry(expireAtMs: number): boolean {
  return Number.isInteger(expireAtMs) && expireAtMs >= 0 && expireAtMs <= maxU48;
}

function assertValid(record: Record): Record {
  const violation = findRecordViolation(record);
  assert(violation === undefined, violation ?? '');
  return record;
}

function concurrentSiblings(record: Record, context: VersionVector): readonly Sibling[] {
  if (context === record.vv) return [];
  return record.siblings.filter(({ dot }) => !coversDot(context, dot));
}

function withSibling(siblings: readonly Sibling[], sibling: Sibling): readonly Sibling[] {
  const at = siblings.findIndex(({ dot }) => compareDots(dot, sibling.dot) > 0);
  return siblings.toSpliced(at < 0 ? siblings.length : at, 0, sibling);
}

/**
 * Chooses between two siblings with the same dot, which should be identical. If a bug or undetected
 * corruption makes them differ, all replicas must still converge, so the greater (order, kind,
 * expiry, bytes) wins.
 */
function breakTie(a: Sibling, b: Sibling): Sibling {
  if (a === b) return a;
  const difference =
    a.order - b.order ||
    a.kind - b.kind ||
    a.expireAtMs - b.expireAtMs ||
    Buffer.compare(a.bytes, b.bytes);
  return difference >= 0 ? a : b;
}
