/**
 * Wire format of a Merkle tree exchange (exchange.ts). Every request carries the version of the
 * read layout, so that both sides agree on the owners.
 *
 *   roots    varint version | varint n | n times (varint partition | hash)
 *              -> varint n | n times (varint partition | the hashes of its slots)
 *   leaves   varint version | varint n | n times (varint slot | 16 hashes)
 *              -> n times u16: one bit per differing leaf, lowest bit first
 *   records  varint version | varint n | n times varint leaf
 *              -> for as many leaves as fit, and at least one:
 *                 varint n | n times (u8 flags | hash | varint length | storage key)
 *                 or varint 2^32 if the leaf is too large and must be requested in segments
 *   segment  varint version | from | to | the hash of the sender's records in that range
 *              -> empty if the hashes match, otherwise
 *                 end | the records from `from` to `end`, as above
 *   hash     two i32
 *   from, to, end    length-prefixed storage keys; `to` and `end` are exclusive
 */
import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { allocPooled } from '../../base/bytes.ts';
import type { Hash64 } from '../../base/keyed-hash.ts';
import { slotCount } from '../../model/ring/slots.ts';
import type { KeyRange } from '../../storage/engine/storage.ts';
import { type RecordKey, readRecordKey } from '../../storage/records/record-key.ts';
import { leafCount, leavesPerSlot } from './leaves.ts';

export interface TreeNodeHashes {
  /** The partition or slot number. */
  readonly at: number;
  /** The hash of this tree node, or the hashes of its children. */
  readonly hashes: readonly Hash64[];
}

export interface TreeHashRequest {
  readonly version: number;
  readonly items: readonly TreeNodeHashes[];
}

/** The key, hash and status of one of the peer's records. */
export interface RecordSummary extends Hash64 {
  readonly recordKey: RecordKey;
  readonly isFresh: boolean;
  readonly isDead: boolean;
  /** True if the peer's copy fails its checksum. */
  readonly isCorrupt: boolean;
}

/** A key range within a leaf. `hash` covers the requester's records in that range. */
export interface LeafSegmentRequest extends KeyRange {
  readonly version: number;
  readonly hash: Hash64;
}

export const hashBytes = 8;
/** Sent in place of the record count when a leaf is too large for one response. */
const largeLeafMarker = 2 ** 32;
const flags = { fresh: 1, dead: 2, corrupt: 4 } as const;

export function encodeTreeHashRequest({ version, items }: TreeHashRequest): Buffer {
  const writer = new ByteWriter(16 + items.length * (4 + leavesPerSlot * hashBytes));
  return writeHashes(writer.varint(version), items).finish();
}

export function decodeTreeHashRequest(
  body: Buffer,
  hashesPerItem: number,
  maxItems: number,
): TreeHashRequest {
  const reader = new ByteReader('a Merkle tree request', body);
  const version = reader.varint();
  const items = readHashes(reader, hashesPerItem, maxItems);
  reader.expectEnd();
  return { version, items };
}

export function encodeDifferingPartitions(items: readonly TreeNodeHashes[]): Buffer {
  return writeHashes(new ByteWriter(64), items).finish();
}

export function decodeDifferingPartitions(
  body: Buffer,
  hashesPerItem: number,
): readonly TreeNodeHashes[] {
  const reader = new ByteReader('a Merkle tree response', body);
  const items = readHashes(reader, hashesPerItem, slotCount);
  reader.expectEnd();
  return items;
}

export function encodeLeafMasks(masks: readonly number[]): Buffer {
  const body = allocPooled(masks.length * 2);
  for (const [at, mask] of masks.entries()) body.writeUInt16BE(mask, at * 2);
  return body;
}

export function decodeLeafMasks(body: Buffer, count: number): readonly number[] {
  const reader = new ByteReader('a leaf comparison response', body);
  const masks = Array.from({ length: count }, () => reader.byte() * 256 + reader.byte());
  reader.expectEnd();
  return masks;
}

export function encodeLeafRequest(version: number, leaves: readonly number[]): Buffer {
  const writer = new ByteWriter(16 + leaves.length * 3).varint(version).varint(leaves.length);
  for (const leaf of leaves) writer.varint(leaf);
  return writer.finish();
}

export function decodeLeafRequest(
  body: Buffer,
  maxLeaves: number,
): { readonly version: number; readonly leaves: readonly number[] } {
  const reader = new ByteReader('a leaf records request', body);
  const version = reader.varint();
  const count = reader.varint();
  if (count > maxLeaves) throw reader.error('has too many leaves');
  const leaves = Array.from({ length: count }, () => reader.varint());
  reader.expectEnd();
  if (leaves.some((leaf) => leaf >= leafCount)) throw reader.error('has an invalid leaf index');
  return { version, leaves };
}

export function writeLeafSummary(writer: ByteWriter, records: readonly RecordSummary[]): void {
  writer.varint(records.length);
  for (const record of records) {
    writer.byte(
      (record.isFresh ? flags.fresh : 0) |
        (record.isDead ? flags.dead : 0) |
        (record.isCorrupt ? flags.corrupt : 0),
    );
    writeHash64(writer, record).lengthPrefixed(record.recordKey.storageKey);
  }
}

/** Marks a leaf as too large to list in one response. */
export function writeLargeLeafMarker(writer: ByteWriter): void {
  writer.varint(largeLeafMarker);
}

/**
 * Returns the record summaries of each leaf in the response, or undefined for a leaf that is too
 * large.
 */
export function decodeLeafSummaries(
  body: Buffer,
): readonly (readonly RecordSummary[] | undefined)[] {
  const reader = new ByteReader('a leaf records response', body);
  const summaries: (readonly RecordSummary[] | undefined)[] = [];
  while (!reader.isAtEnd) {
    const count = reader.varint();
    summaries.push(count === largeLeafMarker ? undefined : readLeafSummary(reader, count));
  }
  return summaries;
}

function readLeafSummary(reader: ByteReader, count: number): readonly RecordSummary[] {
  const summary: RecordSummary[] = [];
  for (let left = count; left > 0; left -= 1) {
    const bits = reader.byte();
    summary.push({
      ...readHash64(reader),
      recordKey: readRecordKey(reader),
      isFresh: (bits & flags.fresh) !== 0,
      isDead: (bits & flags.dead) !== 0,
      isCorrupt: (bits & flags.corrupt) !== 0,
    });
  }
  return summary;
}

export function encodeLeafSegmentRequest({ version, from, to, hash }: LeafSegmentRequest): Buffer {
  const writer = new ByteWriter(64 + from.length + to.length)
    .varint(version)
    .lengthPrefixed(from)
    .lengthPrefixed(to);
  return writeHash64(writer, hash).finish();
}

export function decodeLeafSegmentRequest(body: Buffer): LeafSegmentRequest {
  const reader = new ByteReader('a leaf segment request', body);
  const version = reader.varint();
  const from = reader.copy(reader.varint());
  const to = reader.copy(reader.varint());
  const hash = readHash64(reader);
  reader.expectEnd();
  return { version, from, to, hash };
}

/** `end` is the exclusive upper bound of the key range that `records` covers. */
export function encodeLeafSegment(end: Buffer, records: readonly RecordSummary[]): Buffer {
  const writer = new ByteWriter(4096).lengthPrefixed(end);
  writeLeafSummary(writer, records);
  return writer.finish();
}

/** Returns undefined if the segment is identical on both nodes. */
export function decodeLeafSegment(
  body: Buffer,
): { readonly end: Buffer; readonly summary: readonly RecordSummary[] } | undefined {
  if (body.length === 0) return undefined;
  const reader = new ByteReader('a leaf segment response', body);
  const end = reader.copy(reader.varint());
  const summary = readLeafSummary(reader, reader.varint());
  reader.expectEnd();
  return { end, summary };
}

function writeHashes(writer: ByteWriter, items: readonly TreeNodeHashes[]): ByteWriter {
  writer.varint(items.length);
  for (const { at, hashes } of items) {
    writer.varint(at);
    for (const hash of hashes) writeHash64(writer, hash);
  }
  return writer;
}

function readHashes(
  reader: ByteReader,
  hashesPerItem: number,
  maxItems: number,
): readonly TreeNodeHashes[] {
  const count = reader.varint();
  if (count > maxItems) throw reader.error('has too many items');
  reader.ensureAvailable(count * (1 + hashesPerItem * hashBytes));
  return Array.from({ length: count }, () => {
    const at = reader.varint();
    if (at >= slotCount) throw reader.error('has an invalid slot or partition number');
    return { at, hashes: Array.from({ length: hashesPerItem }, () => readHash64(reader)) };
  });
}

export function writeHash64(writer: ByteWriter, { low, high }: Hash64): ByteWriter {
  return writer.fill(hashBytes, (target, at) => {
    target.writeInt32BE(low, at);
    target.writeInt32BE(high, at + 4);
  });
}

export function readHash64(reader: ByteReader): Hash64 {
  const bytes = reader.bytes(hashBytes);
  return { low: bytes.readInt32BE(0), high: bytes.readInt32BE(4) };
}
