/**
 * The messages with which a node takes and reads a snapshot of the ring (ring-snapshot.ts).
 *
 *   request     u8 operation | snapshot id u48; a read continues with varint stream | start key
 *   take reply  varint layout version | varint stream count | flush timestamps
 *   resume      the reply lists the IDs (20 bytes each) of the members that the receiver sees as up
 *   read reply  u8 1 if the stream has ended | (varint length | data key | varint length | record) each
 *
 * The other replies are empty.
 */

import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { ownedCopy } from '../../base/bytes.ts';
import type { PeerId } from '../../cluster/transport/transport.ts';
import { FlushTimestamps } from '../../storage/records/flush-timestamps.ts';

/** The position of each operation is its code. */
const operations = ['pause', 'take', 'resume', 'read', 'renew', 'release', 'flush'] as const;
const nodeIdBytes = 20;
/** Bounds the work that a reply can cause. A node has one stream for each other member at most. */
const maxStreams = 4096;

export type SnapshotRequest =
  { readonly op: Exclude<(typeof operations)[number], 'read'>; readonly id: number } | ReadRequest;

export interface ReadRequest {
  readonly op: 'read';
  readonly id: number;
  readonly stream: number;
  /** The first data key that the page may contain. */
  readonly from: Buffer;
}

/** Describes one node's part of a snapshot. */
export interface LocalSnapshotInfo {
  readonly layout: number;
  /** The number of sorted record sequences: the node's own records, and its hints for each other node. */
  readonly streams: number;
  readonly flushed: FlushTimestamps;
}

export interface SnapshotRow {
  /** A data key, even if the record is a hint. */
  readonly key: Buffer;
  /** An encoded record (model/causal/record-codec.ts). */
  readonly record: Buffer;
}

export interface SnapshotPage {
  readonly rows: readonly SnapshotRow[];
  readonly isLast: boolean;
}

export function encodeSnapshotRequest(request: SnapshotRequest): Buffer {
  const writer = new ByteWriter(64).byte(operations.indexOf(request.op)).u48(request.id);
  if (request.op === 'read') writer.varint(request.stream).bytes(request.from);
  return writer.finish();
}

export function decodeSnapshotRequest(body: Buffer): SnapshotRequest {
  const reader = new ByteReader('a snapshot request', body);
  const op = operations[reader.byte()];
  if (op === undefined) throw reader.error('has an unknown operation');
  const id = reader.u48();
  if (op === 'read') return { op, id, stream: reader.varint(), from: ownedCopy(reader.rest()) };
  reader.expectEnd();
  return { op, id };
}

export function encodeSnapshotInfo({ layout, streams, flushed }: LocalSnapshotInfo): Buffer {
  return new ByteWriter(128).varint(layout).varint(streams).bytes(flushed.encode()).finish();
}

export function decodeSnapshotInfo(body: Buffer): LocalSnapshotInfo {
  const reader = new ByteReader('the description of a snapshot', body);
  const [layout, streams] = [reader.varint(), reader.varint()];
  if (streams > maxStreams) throw reader.error('has too many streams');
  return { layout, streams, flushed: FlushTimestamps.decode(reader.rest()) };
}

export function encodeMemberIds(ids: readonly PeerId[]): Buffer {
  return Buffer.from(ids.join(''), 'hex');
}

export function decodeMemberIds(body: Buffer): readonly PeerId[] {
  const reader = new ByteReader('a list of members', body);
  const ids: PeerId[] = [];
  while (!reader.isAtEnd) ids.push(reader.bytes(nodeIdBytes).toString('hex'));
  return ids;
}

export function encodeSnapshotPage({ rows, isLast }: SnapshotPage): Buffer {
  const bytes = rows.reduce((sum, { key, record }) => sum + key.length + record.length + 10, 1);
  const writer = new ByteWriter(bytes).byte(isLast ? 1 : 0);
  for (const { key, record } of rows) writer.lengthPrefixed(key).lengthPrefixed(record);
  return writer.finish();
}

/** The rows share the memory of `body`. */
export function decodeSnapshotPage(body: Buffer): SnapshotPage {
  const reader = new ByteReader('a page of a snapshot', body);
  const isLast = reader.byte() === 1;
  const rows: SnapshotRow[] = [];
  while (!reader.isAtEnd)
    rows.push({ key: reader.bytes(reader.varint()), record: reader.bytes(reader.varint()) });
  if (!isLast && rows.length === 0) throw reader.error('is empty, but not the last');
  return { rows, isLast };
}
