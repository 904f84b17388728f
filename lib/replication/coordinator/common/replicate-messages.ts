/**
 * Wire format of the messages that replicate a write.
 *
 *   replicate      header | u8 flags | record    -> u8 0, or u8 1 and the merged record
 *   replicateAll   for each write: varint length | replicate request
 *                                                -> for each: u8 `replicateStatus`
 *   hint           header | target node id (20) | record   -> empty
 *
 * Records use the storage encoding (model/causal/record-codec.ts). The header is defined in
 * message-header.ts.
 */

import { appendItem } from '../../../base/arrays.ts';
import { ByteReader } from '../../../base/byte-reader.ts';
import { ByteWriter } from '../../../base/byte-writer.ts';
import { ownedCopy, timestampBytes, varintBytes } from '../../../base/bytes.ts';
import { nodeIdBytes } from '../../../cluster/membership/identity.ts';
import { addRecord } from '../../../model/causal/message-codec.ts';
import type { Record } from '../../../model/causal/record.ts';
import { decodeRecord, recordBytes } from '../../../model/causal/record-codec.ts';
import {
  decodeKeyHeader,
  type KeyMessageHeader,
  startKeyMessage,
  writeKeyHeader,
} from './message-header.ts';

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

/** Appends a write to a `replicateAll` request. `record` is already encoded. */
export function writeReplicateRequest(
  body: ByteWriter,
  header: KeyMessageHeader,
  flags: number,
  record: Buffer,
): void {
  const { storageKey } = header.recordKey;
  const keyBytes = varintBytes(storageKey.length) + storageKey.length;
  const headerBytes = varintBytes(header.layout) + timestampBytes + keyBytes;
  writeKeyHeader(body.varint(headerBytes + 1 + record.length), header)
    .byte(flags)
    .bytes(record);
}

export interface ReplicateRequest extends KeyMessageHeader {
  readonly flags: number;
  /** The encoded record, as a view into the message. */
  readonly bytes: Buffer;
}

export function decodeReplicate(body: Buffer): ReplicateRequest {
  return readReplicate(new ByteReader('a replicate request', body), body.length);
}

function readReplicate(reader: ByteReader, end: number): ReplicateRequest {
  // Object spread is avoided here and in reads, because it would double the cost of decoding.
  const { layout, flushTimestamp, recordKey } = decodeKeyHeader(reader);
  return { layout, flushTimestamp, recordKey, flags: reader.byte(), bytes: reader.upTo(end) };
}

/**
 * The status of each write in a `replicateAll`. The first two codes match the `replicate` response.
 */
export const replicateStatus = {
  stored: 0,
  /** Stored, but a single `replicate` would have returned the merged record. */
  unseen: 1,
  refused: 2,
} as const;

export function decodeReplicateAll(body: Buffer): readonly ReplicateRequest[] {
  return readReplicateAll(new ByteReader('a replicateAll request', body));
}

/** Reads requests up to the end of the message, calling `heartbeat` for each. */
export function readReplicateAll(
  reader: ByteReader,
  heartbeat?: () => void,
): readonly ReplicateRequest[] {
  let requests: ReplicateRequest[] = [];
  while (!reader.isAtEnd) {
    heartbeat?.();
    const bytes = reader.varint();
    requests = appendItem(requests, readReplicate(reader, reader.at + bytes));
  }
  return requests;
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
