/**
 * Wire format of the lease messages.
 *
 *   acquireLease   lease id u48 | a length-prefixed storage key for each key
 *                  -> varint milliseconds spent waiting for the keys
 *                     | optional varint milliseconds by which the lease is longer than usual
 *                     | optional u8 1 if the holder has all direct commits on the keys
 *   extendLease    u8 1 if the receiver has granted this lease | the fields of acquireLease
 *   releaseLease   lease id u48 | optional u8 1 if rows that the receiver staged were committed
 *   renewLease     lease id u48
 *   hideKeys       commit id u48 | a length-prefixed storage key for each key
 *   showKeys       commit id u48
 *
 * An odd id marks the lease of a fenced transaction, unless the holder runs version 0.3.0.
 */

import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { type RecordKey, readRecordKey } from '../../storage/records/record-key.ts';

const initialBufferBytes = 256;
const leaseIdBytes = 6;

export function createLeaseId(randomU48: number, isFenced: boolean): number {
  return (randomU48 - (randomU48 % 2) || 2) + Number(isFenced);
}

export function isFencedLease(leaseId: number): boolean {
  return leaseId % 2 === 1;
}

export function encodeLeaseRequest(leaseId: number, recordKeys: readonly RecordKey[]): Buffer {
  const writer = new ByteWriter(initialBufferBytes).u48(leaseId);
  for (const { storageKey } of recordKeys) writer.lengthPrefixed(storageKey);
  return writer.finish();
}

export function decodeLeaseRequest(body: Buffer): {
  readonly leaseId: number;
  readonly recordKeys: RecordKey[];
} {
  const reader = new ByteReader('a lease request', body);
  const leaseId = reader.u48();
  const recordKeys: RecordKey[] = [];
  while (!reader.isAtEnd) recordKeys.push(readRecordKey(reader));
  return { leaseId, recordKeys };
}

export function encodeLeaseExtension(
  leaseId: number,
  recordKeys: readonly RecordKey[],
  isHeld: boolean,
): Buffer {
  return Buffer.concat([Buffer.of(Number(isHeld)), encodeLeaseRequest(leaseId, recordKeys)]);
}

export function decodeLeaseExtension(
  body: Buffer,
): ReturnType<typeof decodeLeaseRequest> & { readonly isHeld: boolean } {
  return { isHeld: body[0] === 1, ...decodeLeaseRequest(body.subarray(1)) };
}

export function encodeLeaseRelease(leaseId: number, isCommitted: boolean): Buffer {
  const writer = new ByteWriter(leaseIdBytes + 1).u48(leaseId);
  return (isCommitted ? writer.byte(1) : writer).finish();
}

export function decodeLeaseRelease(body: Buffer): {
  readonly leaseId: number;
  readonly isCommitted: boolean;
} {
  return { leaseId: decodeLeaseId(body), isCommitted: body[leaseIdBytes] === 1 };
}

export interface LeaseGrant {
  readonly waitedMs: number;
  /** Added to the lease and to each renewal, because a holder of many keys renews less often. */
  readonly extraMs: number;
}

export interface LeaseResponse extends LeaseGrant {
  /** True if the grantor may have direct commits that have not reached the holder. */
  readonly hasUnfencedWrites: boolean;
}

export function encodeLeaseResponse({
  waitedMs,
  extraMs,
  hasUnfencedWrites,
}: LeaseResponse): Buffer {
  const writer = new ByteWriter(initialBufferBytes).varint(Math.ceil(waitedMs));
  if (!hasUnfencedWrites) return writer.varint(extraMs).byte(1).finish();
  return (extraMs === 0 ? writer : writer.varint(extraMs)).finish();
}

export function decodeLeaseResponse(body: Buffer): LeaseResponse {
  const reader = new ByteReader('a lease response', body);
  return {
    waitedMs: reader.varint(),
    extraMs: reader.isAtEnd ? 0 : reader.varint(),
    hasUnfencedWrites: reader.isAtEnd || reader.byte() !== 1,
  };
}

export function encodeLeaseId(leaseId: number): Buffer {
  return new ByteWriter(leaseIdBytes).u48(leaseId).finish();
}

export function decodeLeaseId(body: Buffer): number {
  return new ByteReader('a lease id', body).u48();
}
