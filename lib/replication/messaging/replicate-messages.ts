/**
 * Wire format of the messages that replicate a write.
 *
 *   replicate      header | u8 flags | record    -> u8 0, or u8 1 and the merged record
 *   hint           header | target node id (20) | record   -> empty
 *
 * Records use the storage encoding (model/causal/record-codec.ts). The header is defined in
 * message-header.ts.
 */

import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { ownedCopy } from '../../base/bytes.ts';
import { nodeIdBytes } from '../../cluster/membership/identity.ts';
import { addRecord } from '../../model/causal/message-codec.ts';
import type { Record } from '../../model/causal/record.ts';
import { decodeRecord, recordBytes } from '../../model/causal/record-codec.ts';
import { decodeKeyHeader, type KeyMessageHeader, startKeyMessage } from './message-header.ts';

/** Part of the wire format: append only. */
export const replicateFlags = {
  /** Respond only after the record is synced to disk. */
  synced: 1,
  /** Return the merged record if the sent record has not seen its winning sibling. */
  returnUnseen: 2,
  /** Return the merged record if it differs from the sent record. */
  returnMerged: 4,
} as const;

export function encodeReplicate(header: KeyMessageHeader, flags: number, record: Record): Buffer {
  const writer = startKeyMessage(header, recordBytes(record));
  return addRecord(writer.byte(flags), record).finish();
}

export interface ReplicateRequest extends KeyMessageHeader {
  readonly flags: number;
  /** The encoded record, as a view into the message. */
  readonly bytes: Buffer;
}

export function decodeReplicate(body: Buffer): ReplicateRequest {
  const reader = new ByteReader('a replicate request', body);
  // Object spread is avoided here and in reads, because it would double the cost of decoding.
  const { layout, flushTimestamp, recordKey } = decodeKeyHeader(reader);
  return { layout, flushTimestamp, recordKey, flags: reader.byte(), bytes: reader.rest() };
}

export function encodeReplicateResponse(record: Record | undefined): Buffer {
  if (record === undefined) return storedResponse;
  return addRecord(new ByteWriter(1 + recordBytes(record)).byte(1), record).finish();
}

const storedResponse: Buffer = Buffer.of(0);

/** The values of the record are views of `body`. */
export function decodeReplicateResponse(body: Buffer): Record | undefined {
  const reader = new ByteReader('a replicate response', body);
  return reader.byte() === 0 ? undefined : decodeRecord(reader.rest());
}

export function encodeHint(header: KeyMessageHeader, target: Buffer, record: Record): Buffer {
  const writer = startKeyMessage(header, nodeIdBytes + recordBytes(record));
  return addRecord(writer.bytes(target), record).finish();
}

export function decodeHint(
  body: Buffer,
): KeyMessageHeader & { readonly target: Buffer; readonly record: Record } {
  const reader = new ByteReader('a hint', body);
  const header = decodeKeyHeader(reader);
  return {
    ...header,
    target: ownedCopy(reader.bytes(nodeIdBytes)),
    record: decodeRecord(reader.rest()),
  };
}
