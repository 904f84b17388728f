/**
 * Builds DUMP payloads in the encodings of older Redis versions. Numeric entries use the integer
 * encodings.
 */
import { crc64Of } from '../../../lib/redis/rdb/crc64.ts';

type Entry = string | number | bigint;

/** Builds a DUMP payload with the given RDB version and a valid checksum. */
export function dumpPayload(type: number, body: Buffer, version = 6): Buffer {
  const bytes = Buffer.concat([Buffer.of(type), body, Buffer.of(version, 0)]);
  return Buffer.concat([bytes, crc64Of(bytes)]);
}

export function rdbString(bytes: Buffer): Buffer {
  const length = Buffer.alloc(5, 0x80);
  length.writeUInt32BE(bytes.length, 1);
  return Buffer.concat([length, bytes]);
}

export function ziplist(...entries: readonly Entry[]): Buffer {
  const parts: Buffer[] = [];
  let before = 0;
  let tail = 10;
  for (const [at, entry] of entries.entries()) {
    const previous = before < 254 ? Buffer.of(before) : Buffer.of(254, 0, 0, 0, 0);
    if (before >= 254) previous.writeUInt32LE(before, 1);
    const part = Buffer.concat([previous, ziplistEntry(entry)]);
    parts.push(part);
    before = part.length;
    if (at < entries.length - 1) tail += part.length;
  }
  const header = Buffer.alloc(10);
  const bytes = Buffer.concat([header, ...parts, Buffer.of(0xff)]);
  bytes.writeUInt32LE(bytes.length, 0);
  bytes.writeUInt32LE(tail, 4);
  bytes.writeUInt16LE(entries.length, 8);
  return bytes;
}

function ziplistEntry(entry: Entry): Buffer {
  if (typeof entry === 'bigint') {
    const bytes = Buffer.alloc(9, 0xe0);
    bytes.writeBigInt64LE(entry, 1);
    return bytes;
  }
  if (typeof entry === 'number') {
    if (entry >= 0 && entry <= 12) return Buffer.of(0xf1 + entry);
    const sizes = [
      [1, 0xfe],
      [2, 0xc0],
      [3, 0xf0],
      [4, 0xd0],
    ] as const;
    const [size, code] = sizes.find(([bytes]) => Math.abs(entry) < 2 ** (bytes * 8 - 1)) ?? [
      4, 0xd0,
    ];
    const bytes = Buffer.alloc(1 + size, code);
    bytes.writeIntLE(entry, 1, size);
    return bytes;
  }
  const text = Buffer.from(entry);
  if (text.length < 64) return Buffer.concat([Buffer.of(text.length), text]);
  if (text.length < 2 ** 14) {
    return Buffer.concat([Buffer.of(0x40 | (text.length >> 8), text.length & 255), text]);
  }
  const head = Buffer.alloc(5, 0x80);
  head.writeUInt32BE(text.length, 1);
  return Buffer.concat([head, text]);
}

/** Encodes a zipmap with one padding byte after each value. */
export function zipmap(fields: readonly (readonly [string, string])[]): Buffer {
  const parts = fields.flatMap(([name, value]) => [
    Buffer.of(name.length),
    Buffer.from(name),
    Buffer.of(value.length, 1),
    Buffer.from(`${value}?`),
  ]);
  return Buffer.concat([Buffer.of(fields.length), ...parts, Buffer.of(0xff)]);
}
