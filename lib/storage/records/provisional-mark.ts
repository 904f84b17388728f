/**
 * Marks a collection's metadata as written without a read quorum. Its type and expiry may then
 * contradict those on the other owners (provisional-metadata.ts).
 *
 *   value of a metadata record = kind u8 | packs | dot of each snapshot | mark, if provisional
 *   mark                       = u8 version 1 | u8 isInherited | expirySince (7) | expiredAtMs u48
 *
 * The mark's size is not a multiple of a dot's, so the value's length shows whether it is present.
 */

import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import { keyTimeOf } from '../../model/causal/key-times.ts';
import { type Record, type Sibling, siblingKind } from '../../model/causal/record.ts';
import { dotBytes } from '../../model/causal/record-codec.ts';
import { packsEnd } from './packs.ts';

export interface ProvisionalMark {
  /** True if the collection existed before the sloppy writes, which therefore knew its type. */
  readonly isInherited: boolean;
  /** The timestamp of the first sloppy write that changed the expiry, or 0 if none did. */
  readonly expirySince: Timestamp;
  /**
   * When the key last expired on the writer's side, or 0 if it never has. With `isInherited`, that
   * expiry was set before the sloppy writes.
   */
  readonly expiredAtMs: number;
}

const version = 1;
export const markBytes = 15;

export function isProvisional({ kind, bytes }: Sibling): boolean {
  if (kind !== siblingKind.collection) return false;
  const snapshotBytes = bytes.length - packsEnd(bytes) - markBytes;
  return snapshotBytes >= 0 && snapshotBytes % dotBytes === 0;
}

/** True if the record has a marked sibling, or a collection that a later write may have replaced. */
export function hasProvisional(record: Record): boolean {
  return record.siblings.some(
    (sibling) =>
      sibling.kind === siblingKind.collection &&
      (isProvisional(sibling) || sibling.order <= replacedUpTo(record)),
  );
}

/** Collections created up to this time must be checked against the writes that followed them. */
export function replacedUpTo(record: Record): Timestamp {
  return Math.max(latestStringOrder(record.siblings), keyTimeOf(record, 'superseded'));
}

/** Returns 0 if no sibling is a string. */
export function latestStringOrder(siblings: readonly Sibling[]): Timestamp {
  let latest = 0;
  for (const { kind, order } of siblings)
    if (kind === siblingKind.value) latest = Math.max(latest, order);
  return latest;
}

/** `value` must not have a mark yet. */
export function withMark(
  value: Buffer,
  { isInherited, expirySince, expiredAtMs }: ProvisionalMark,
): Buffer {
  const writer = new ByteWriter(value.length + markBytes).bytes(value);
  return writer
    .byte(version)
    .byte(Number(isInherited))
    .timestamp(expirySince)
    .u48(expiredAtMs)
    .finish();
}

export function readMark(sibling: Sibling): ProvisionalMark | undefined {
  if (!isProvisional(sibling)) return undefined;
  const reader = new ByteReader('a provisional mark', sibling.bytes.subarray(-markBytes));
  if (reader.byte() !== version) throw reader.error('has an unknown version');
  return {
    isInherited: reader.byte() !== 0,
    expirySince: reader.timestamp(),
    expiredAtMs: reader.u48(),
  };
}
