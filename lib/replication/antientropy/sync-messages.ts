/**
 * The messages of an exchange of hash trees (exchange.ts). All have the version of the layout that
 * is read from, so that both sides mean the same owners.
 *
 *   roots    varint version | varint n | n times (varint partition | hash)
 *              -> varint n | n times (varint partition | the hashes of its slots)
 *   leaves   varint version | varint n | n times (varint slot | 16 hashes)
 *              -> n times u16: a bit for each leaf that differs, the first one lowest
 *   records  varint version | varint n | n times varint leaf
 *              -> leaf by leaf, as far as they fit, at least one:
 *                 varint n | n times (u8 flags | hash | varint length | storage key)
 *                 or varint 2^32: it has very many, so ask for it by
 *   stretch  varint version | from | to | the hash of the sender's records there
 *              -> nothing if they are the same, else
 *                 end | the records from `from` to `end`, as above
 *   hash     two i32
 *   from, to, end    storage keys behind their length; the last one is not part of it
 */
import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { room } from '../../base/bytes.ts';
import type { Hash64 } from '../../base/keyed-hash.ts';
import { slotCount } from '../../model/ring/slots.ts';
import type { Range } from '../../storage/engine/storage.ts';
import { type Place, readPlace } from '../../storage/records/place.ts';
import { leafCount, leavesPerSlot } from './leaves.ts';

export interface Hashed {
  /** A partition, or a slot. */
  readonly at: number;
  /** The hash of the item, or those of its parts. */
  readonly hashes: readonly Hash64[];
}

export interface HashRequest {
  readonly version: number;
  readonly items: readonly Hashed[];
}

/** A record that the other side has in a leaf. */
export interface OfferedRecord extends Hash64 {
  readonly place: Place;
  readonly isFresh: boolean;
  readonly isDead: boolean;
  /** The other side cannot read the record. */
  readonly isCorrupt: boolean;
}

/** A part of a leaf; `hash`: of what the asking side has there. */
export interface StretchRequest extends Range {
  readonly version: number;
  readonly hash: Hash64;
}

export const hashBytes = 8;
/** Stands for the records of a leaf that has too many for one answer. */
const isLarge = 2 ** 32;
const flags = { fresh: 1, dead: 2, corrupt: 4 } as const;

export function encodeHashes({ version, items }: HashRequest): Buffer {
  const writer = new ByteWriter(16 + items.length * (4 + leavesPerSlot * hashBytes));
  return addHashes(writer.varint(version), items).done();
}

/** `each`: how many hashes an item has. */
export function decodeHashes(body: Buffer, each: number, itemsMax: number): HashRequest {
  const reader = new ByteReader('a request about hash trees', body);
  const version = reader.varint();
  const items = readHashes(reader, each, itemsMax);
  reader.finish();
  return { version, items };
}

export function encodeDiffering(items: readonly Hashed[]): Buffer {
  return addHashes(new ByteWriter(64), items).done();
}

export function decodeDiffering(body: Buffer, each: number): readonly Hashed[] {
  const reader = new ByteReader('an answer about hash trees', body);
  const items = readHashes(reader, each, slotCount);
  reader.finish();
  return items;
}

export function encodeMasks(masks: readonly number[]): Buffer {
  const body = room(masks.length * 2);
  for (const [at, mask] of masks.entries()) body.writeUInt16BE(mask, at * 2);
  return body;
}

export function decodeMasks(body: Buffer, count: number): readonly number[] {
  const reader = new ByteReader('an answer about leaves', body);
  const masks = Array.from({ length: count }, () => reader.byte() * 256 + reader.byte());
  reader.finish();
  return masks;
}

export function encodeLeaves(version: number, leaves: readonly number[]): Buffer {
  const writer = new ByteWriter(16 + leaves.length * 3).varint(version).varint(leaves.length);
  for (const leaf of leaves) writer.varint(leaf);
  return writer.done();
}

export function decodeLeaves(
  body: Buffer,
  leavesMax: number,
): { readonly version: number; readonly leaves: readonly number[] } {
  const reader = new ByteReader('a request for the records of leaves', body);
  const version = reader.varint();
  const count = reader.varint();
  if (count > leavesMax) throw reader.error('asks for too many');
  const leaves = Array.from({ length: count }, () => reader.varint());
  reader.finish();
  if (leaves.some((leaf) => leaf >= leafCount)) throw reader.error('names no leaf');
  return { version, leaves };
}

export function addOffer(writer: ByteWriter, records: readonly OfferedRecord[]): void {
  writer.varint(records.length);
  for (const record of records) {
    writer.byte(
      (record.isFresh ? flags.fresh : 0) |
        (record.isDead ? flags.dead : 0) |
        (record.isCorrupt ? flags.corrupt : 0),
    );
    addHash(writer, record).text(record.place.storageKey);
  }
}

/** Instead of the records of a leaf. */
export function addLarge(writer: ByteWriter): void {
  writer.varint(isLarge);
}

/** The records of the leaves that were answered; undefined: of a large one. */
export function decodeOffers(body: Buffer): readonly (readonly OfferedRecord[] | undefined)[] {
  const reader = new ByteReader('the records of leaves', body);
  const offers: (readonly OfferedRecord[] | undefined)[] = [];
  while (!reader.isAtEnd) {
    const count = reader.varint();
    offers.push(count === isLarge ? undefined : readOffer(reader, count));
  }
  return offers;
}

function readOffer(reader: ByteReader, count: number): readonly OfferedRecord[] {
  const offer: OfferedRecord[] = [];
  for (let left = count; left > 0; left -= 1) {
    const bits = reader.byte();
    offer.push({
      ...readHash(reader),
      place: readPlace(reader),
      isFresh: (bits & flags.fresh) !== 0,
      isDead: (bits & flags.dead) !== 0,
      isCorrupt: (bits & flags.corrupt) !== 0,
    });
  }
  return offer;
}

export function encodeStretchRequest({ version, from, to, hash }: StretchRequest): Buffer {
  const writer = new ByteWriter(64 + from.length + to.length).varint(version).text(from).text(to);
  return addHash(writer, hash).done();
}

export function decodeStretchRequest(body: Buffer): StretchRequest {
  const reader = new ByteReader('a request for a part of a leaf', body);
  const version = reader.varint();
  const from = reader.copy(reader.varint());
  const to = reader.copy(reader.varint());
  const hash = readHash(reader);
  reader.finish();
  return { version, from, to, hash };
}

/** `end`: behind the last of these records. */
export function encodeStretch(end: Buffer, records: readonly OfferedRecord[]): Buffer {
  const writer = new ByteWriter(4096).text(end);
  addOffer(writer, records);
  return writer.done();
}

/** undefined: both sides have the same. */
export function decodeStretch(
  body: Buffer,
): { readonly end: Buffer; readonly offer: readonly OfferedRecord[] } | undefined {
  if (body.length === 0) return undefined;
  const reader = new ByteReader('the records in a part of a leaf', body);
  const end = reader.copy(reader.varint());
  const offer = readOffer(reader, reader.varint());
  reader.finish();
  return { end, offer };
}

function addHashes(writer: ByteWriter, items: readonly Hashed[]): ByteWriter {
  writer.varint(items.length);
  for (const { at, hashes } of items) {
    writer.varint(at);
    for (const hash of hashes) addHash(writer, hash);
  }
  return writer;
}

function readHashes(reader: ByteReader, each: number, itemsMax: number): readonly Hashed[] {
  const count = reader.varint();
  if (count > itemsMax) throw reader.error('speaks of too many');
  reader.need(count * (1 + each * hashBytes));
  return Array.from({ length: count }, () => {
    const at = reader.varint();
    if (at >= slotCount) throw reader.error('names what there is not');
    return { at, hashes: Array.from({ length: each }, () => readHash(reader)) };
  });
}

export function addHash(writer: ByteWriter, { low, high }: Hash64): ByteWriter {
  return writer.fill(hashBytes, (target, at) => {
    target.writeInt32BE(low, at);
    target.writeInt32BE(high, at + 4);
  });
}

export function readHash(reader: ByteReader): Hash64 {
  const bytes = reader.bytes(hashBytes);
  return { low: bytes.readInt32BE(0), high: bytes.readInt32BE(4) };
}
