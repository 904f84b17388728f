/**
 * Decoders for the compact encodings that Redis uses for small collections: listpack, its
 * predecessors ziplist and zipmap, and intset. Integers are returned as decimal text.
 */
import { ByteReader } from '../../base/byte-reader.ts';
import { mapKey } from '../../base/bytes.ts';

const end = 0xff;

/**
 * Decodes a listpack:
 *
 *   u32 bytes | u16 elements | element ... | ff
 *   element   encoding with length or value | element length, for backward traversal
 */
export function readListpack(bytes: Buffer): readonly Buffer[] {
  const reader = new ByteReader('a listpack', bytes);
  if (readUintLe(reader, 4) !== bytes.length)
    throw reader.error('does not match its declared length');
  reader.bytes(2);
  const elements: Buffer[] = [];
  for (let first = reader.byte(); first !== end; first = reader.byte()) {
    const start = reader.at - 1;
    elements.push(listpackElement(reader, first));
    skipBackLength(reader, reader.at - start);
  }
  reader.expectEnd();
  return elements;
}

/**
 * Lengths of exactly 2^14 - 1, 2^21 - 1 and 2^28 - 1 have two encodings: older servers pad them
 * with a leading zero byte, Redis 8.8 and Valkey 9.1 do not.
 */
function skipBackLength(reader: ByteReader, length: number): void {
  const padded = listpackBackLengthBytes(length);
  const isUnpadded = reader.byte() !== 0 && length === 128 ** (padded - 1) - 1;
  reader.bytes(padded - (isUnpadded ? 2 : 1));
}

function listpackElement(reader: ByteReader, first: number): Buffer {
  if (first < 0x80) return decimal(first);
  if (first < 0xc0) return reader.bytes(first & 0x3f);
  if (first < 0xe0) return decimal(signed(((first & 0x1f) << 8) | reader.byte(), 13));
  if (first < 0xf0) return reader.bytes(((first & 0x0f) << 8) | reader.byte());
  switch (first) {
    case 0xf0:
      return reader.bytes(readUintLe(reader, 4));
    case 0xf1:
      return readIntegerAsText(reader, 2);
    case 0xf2:
      return readIntegerAsText(reader, 3);
    case 0xf3:
      return readIntegerAsText(reader, 4);
    case 0xf4:
      return readIntegerAsText(reader, 8);
    default:
      throw reader.error(`has an element with unknown encoding ${first}`);
  }
}

/** Returns the size of the length field that follows a listpack element. */
export function listpackBackLengthBytes(length: number): number {
  if (length < 128) return 1;
  if (length < 16_383) return 2;
  if (length < 2_097_151) return 3;
  return length < 268_435_455 ? 4 : 5;
}

/**
 * Decodes a ziplist:
 *
 *   u32 bytes | u32 offset of the last element | u16 elements | element ... | ff
 *   element   length of the previous element (1 or 5) | encoding with length | bytes
 */
export function readZiplist(bytes: Buffer): readonly Buffer[] {
  const reader = new ByteReader('a ziplist', bytes);
  if (readUintLe(reader, 4) !== bytes.length)
    throw reader.error('does not match its declared length');
  reader.bytes(6);
  const elements: Buffer[] = [];
  for (let before = reader.byte(); before !== end; before = reader.byte()) {
    if (before === 0xfe) reader.bytes(4);
    elements.push(ziplistElement(reader, reader.byte()));
  }
  reader.expectEnd();
  return elements;
}

function ziplistElement(reader: ByteReader, first: number): Buffer {
  if (first < 0x40) return reader.bytes(first);
  if (first < 0x80) return reader.bytes(((first & 0x3f) << 8) | reader.byte());
  if (first > 0xf0 && first < 0xfe) return decimal(first - 0xf1);
  switch (first) {
    case 0x80:
      return reader.bytes(reader.bytes(4).readUInt32BE());
    case 0xc0:
      return readIntegerAsText(reader, 2);
    case 0xd0:
      return readIntegerAsText(reader, 4);
    case 0xe0:
      return readIntegerAsText(reader, 8);
    case 0xf0:
      return readIntegerAsText(reader, 3);
    case 0xfe:
      return readIntegerAsText(reader, 1);
    default:
      throw reader.error(`has an element with unknown encoding ${first}`);
  }
}

/**
 * Decodes a zipmap:
 *
 *   u8 fields | (length, field, length, u8 padding size, value, padding) ... | ff
 */
export function readZipmap(bytes: Buffer): readonly Buffer[] {
  const reader = new ByteReader('a zipmap', bytes);
  reader.byte();
  const elements: Buffer[] = [];
  const lengthOf = (first: number): number => (first < 0xfe ? first : readUintLe(reader, 4));
  for (let first = reader.byte(); first !== end; first = reader.byte()) {
    elements.push(reader.bytes(lengthOf(first)));
    const length = lengthOf(reader.byte());
    const unused = reader.byte();
    elements.push(reader.bytes(length));
    reader.bytes(unused);
  }
  reader.expectEnd();
  return elements;
}

/** Decodes an intset: u32 integer width | u32 count | integers. */
export function readIntset(bytes: Buffer): readonly string[] {
  const reader = new ByteReader('an intset', bytes);
  const size = readUintLe(reader, 4);
  const count = readUintLe(reader, 4);
  if (size !== 2 && size !== 4 && size !== 8) throw reader.error('has an invalid integer width');
  reader.ensureAvailable(size * count);
  const members = Array.from({ length: count }, () => mapKey(readIntegerAsText(reader, size)));
  reader.expectEnd();
  return members;
}

/** Reads an unsigned little-endian integer of up to 6 bytes. */
function readUintLe(reader: ByteReader, size: number): number {
  return reader.bytes(size).readUIntLE(0, size);
}

/** Reads a signed little-endian integer and returns it as decimal text. */
export function readIntegerAsText(reader: ByteReader, size: number): Buffer {
  const bytes = reader.bytes(size);
  return decimal(size === 8 ? bytes.readBigInt64LE() : bytes.readIntLE(0, size));
}

function signed(value: number, bits: number): number {
  return value >= 2 ** (bits - 1) ? value - 2 ** bits : value;
}

function decimal(value: number | bigint): Buffer {
  return Buffer.from(String(value), 'latin1');
}
