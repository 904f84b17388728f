/**
 * The messages that take copies of a write to other nodes.
 *
 *   replicate      head | u8 flags | record      -> u8 0, or 1 and the merged record
 *   replicateAll   for each write: varint length | replicate request
 *                                                -> for each: u8 of `replicated`
 *   hint           head | target node id (20) | record   -> nothing
 *
 * Records are in their stored form (model/causal/record-codec.ts); heads.ts has the head.
 */
import { ByteReader } from '../../../base/byte-reader.ts';
import { ByteWriter } from '../../../base/byte-writer.ts';
import { own, stampBytes, varintBytes } from '../../../base/bytes.ts';
import { pushed } from '../../../base/lists.ts';
import { nodeIdBytes } from '../../../cluster/membership/identity.ts';
import { addRecord } from '../../../model/causal/message-codec.ts';
import type { Record } from '../../../model/causal/record.ts';
import { decodeRecord, recordBytes } from '../../../model/causal/record-codec.ts';
import { addHead, decodeHead, type Head, messageWith } from './heads.ts';

/** Part of the wire format: append only. */
export const replicateFlags = {
  /** Answer when it is on the disk. */
  synced: 1,
  /** Answer the merged record if its winner is none that this one has seen. */
  examine: 2,
  /** Answer the merged record unless it is this one. */
  trade: 4,
} as const;

export function encodeReplicate(head: Head, flags: number, record: Record): Buffer {
  const writer = messageWith(head, recordBytes(record));
  return addRecord(writer.byte(flags), record).done();
}

/** Adds a write to a `replicateAll`; `record` is in its stored form. */
export function addReplicate(body: ByteWriter, head: Head, flags: number, record: Buffer): void {
  const { storageKey } = head.place;
  const keyBytes = varintBytes(storageKey.length) + storageKey.length;
  const headBytes = varintBytes(head.layout) + stampBytes + keyBytes;
  addHead(body.varint(headBytes + 1 + record.length), head)
    .byte(flags)
    .bytes(record);
}

export interface ReplicateRequest extends Head {
  readonly flags: number;
  /** In its stored form, unread: a view of the message. */
  readonly bytes: Buffer;
}

export function decodeReplicate(body: Buffer): ReplicateRequest {
  return readReplicate(new ByteReader('a replicate request', body), body.length);
}

function readReplicate(reader: ByteReader, end: number): ReplicateRequest {
  // No spread, here and in reads: it would cost as much as all the rest.
  const { layout, flushStamp, place } = decodeHead(reader);
  return { layout, flushStamp, place, flags: reader.byte(), bytes: reader.upTo(end) };
}

/** The outcome of each write of a `replicateAll`; the first two as in an answer to `replicate`. */
export const replicated = {
  kept: 0,
  /** And the merged record would have been answered, had it come alone. */
  unseen: 1,
  refused: 2,
} as const;

export function decodeReplicateAll(body: Buffer): readonly ReplicateRequest[] {
  return readReplicateAll(new ByteReader('a replicateAll request', body));
}

/** Up to the end of the message. `goesOn`: called with each. */
export function readReplicateAll(
  reader: ByteReader,
  goesOn?: () => void,
): readonly ReplicateRequest[] {
  let requests: ReplicateRequest[] = [];
  while (!reader.isAtEnd) {
    goesOn?.();
    const bytes = reader.varint();
    requests = pushed(requests, readReplicate(reader, reader.at + bytes));
  }
  return requests;
}

export function encodeHeld(record: Record | undefined): Buffer {
  if (record === undefined) return held;
  return addRecord(new ByteWriter(1 + recordBytes(record)).byte(1), record).done();
}

const held: Buffer = Buffer.of(0);

/** The values of the record are views of `body`. */
export function decodeHeld(body: Buffer): Record | undefined {
  const reader = new ByteReader('an answer to replicate', body);
  return reader.byte() === 0 ? undefined : decodeRecord(reader.rest());
}

export function encodeHint(head: Head, target: Buffer, record: Record): Buffer {
  const writer = messageWith(head, nodeIdBytes + recordBytes(record));
  return addRecord(writer.bytes(target), record).done();
}

export function decodeHint(
  body: Buffer,
): Head & { readonly target: Buffer; readonly record: Record } {
  const reader = new ByteReader('a hint', body);
  const head = decodeHead(reader);
  return { ...head, target: own(reader.bytes(nodeIdBytes)), record: decodeRecord(reader.rest()) };
}
