/**
 * The checksummed ("sealed") row format, used for every stored value except the empty cleanup index
 * entries.
 *
 *   u8 format (1 or 2) | body | u32 crc32 of the storage key, format and body
 *
 * The checksum covers the key, so it detects a valid row under the wrong key as well as a flipped
 * bit. LevelDB notices neither. A row with a bad checksum is reported as corrupt, never as missing.
 */

import { allocPooled, readU32, writeU32 } from '../../base/bytes.ts';
import { computeCrc32 } from '../../base/crc32.ts';
import { StoreError } from '../../base/errors.ts';

/** Computes a CRC-32. `seed` is the checksum of the preceding bytes. */
export type Crc32 = (bytes: Uint8Array, seed?: number) => number;

const rowFormat = 1;
/** Has the layout of format 1. Releases before 0.3.0 refuse to read it. */
const guardRowFormat = 2;
/** A row's body extends from this offset to `rowBodyEnd`. */
export const rowBodyStart = 1;
const crcBytes = 4;
const minRowBytes = rowBodyStart + crcBytes;

export function rowBodyEnd(row: Buffer): number {
  return row.length - crcBytes;
}

/**
 * Builds a checksummed row. `writeBody` must write exactly `bodyBytes` to `target` at `offset`. The
 * row uses pooled memory, so copy it if it must outlive the write.
 */
export function buildChecksummedRow(
  key: Buffer,
  bodyBytes: number,
  writeBody: (target: Buffer, offset: number) => void,
  crc32: Crc32,
): Buffer {
  const row = allocateRow(bodyBytes);
  writeBody(row, rowBodyStart);
  writeRowChecksum(key, row, crc32);
  return row;
}

/** Allocates a row. Write the body at `rowBodyStart`, then call `writeRowChecksum`. */
export function allocateRow(bodyBytes: number): Buffer {
  const row = allocPooled(bodyBytes + minRowBytes);
  row[0] = rowFormat;
  return row;
}

export function writeRowChecksum(key: Buffer, row: Buffer, crc32: Crc32): void {
  writeU32(row, crcOf(key, row, crc32), rowBodyEnd(row));
}

/** Marks a row so that a release before 0.3.0 exits when it reads it. */
export function guardRow(key: Buffer, row: Buffer, crc32: Crc32): void {
  row[0] = guardRowFormat;
  writeRowChecksum(key, row, crc32);
}

/**
 * True if the row's checksum is valid for this key. Throws `format` for an intact row in a newer
 * format.
 */
export function isRowIntact(key: Buffer, row: Buffer, crc32: Crc32): boolean {
  if (row.length < minRowBytes) return false;
  if (crcOf(key, row, crc32) !== readU32(row, rowBodyEnd(row))) return false;
  if (row[0] !== rowFormat && row[0] !== guardRowFormat)
    throw new StoreError('format', `row format ${row[0]}`);
  return true;
}

/** Rows up to this length are checksummed in JavaScript, and longer ones by Node's native code. */
const shortRowBytes = 512;

function crcOf(key: Buffer, row: Buffer, crc32: Crc32): number {
  const end = rowBodyEnd(row);
  const seed = computeCrc32(key, 0, key.length, 0);
  return end <= shortRowBytes ? computeCrc32(row, 0, end, seed) : crc32(row.subarray(0, end), seed);
}

/**
 * A running count and XOR hash of a set of rows. Rows can be added and removed in any order. A
 * row's hash is derived from its stored checksum, length and key.
 *
 * The hash must be nonlinear. With a plain CRC, crc(a) ^ crc(a ^ d) depends only on d, so two lost
 * updates that made the same change to rows of equal length (two counters going from 1 to 2) would
 * cancel out. Multiplications and shifts prevent that.
 */
export class RowSetChecksum {
  count: number;
  /** Both halves are signed 32-bit integers, which V8 stores without a heap allocation. */
  low: number;
  high: number;

  constructor(from: Readonly<{ count: number; low: number; high: number }>) {
    this.count = from.count;
    this.low = from.low;
    this.high = from.high;
  }

  add(key: Buffer, row: Buffer): void {
    this.count += 1;
    this.#mix(key, row);
  }

  remove(key: Buffer, row: Buffer): void {
    this.count -= 1;
    this.#mix(key, row);
  }

  /** Adds the totals of another set of rows. The operation is commutative. */
  include(other: Readonly<{ count: number; low: number; high: number }>): void {
    this.count += other.count;
    this.low ^= other.low;
    this.high ^= other.high;
  }

  /**
   * XORs a row's hash into the total. The hash mixes the checksum, which covers the whole key, with
   * the key's hash32 and the row length.
   */
  #mix(key: Buffer, row: Buffer): void {
    const end = row.length - crcBytes;
    const crc = end < 0 ? 0 : readU32(row, end);
    const keyHash = key.length < keyHashEnd ? key.length : readU32(key, keyHashEnd - 4);
    const a = avalanche(crc ^ Math.imul(keyHash, 0x9e3779b1));
    const b = avalanche(Math.imul(crc, 0x85ebca6b) ^ keyHash ^ Math.imul(row.length, 0xc2b2ae35));
    this.low ^= a;
    this.high ^= b;
  }
}

/** The offset after family, slot and hash32 of a data key. */
const keyHashEnd = 7;

/** The finalizer of MurmurHash3: every bit of the input reaches every bit of the result. */
function avalanche(value: number): number {
  let mixed = Math.imul(value ^ (value >>> 16), 0x85ebca6b);
  mixed = Math.imul(mixed ^ (mixed >>> 13), 0xc2b2ae35);
  return mixed ^ (mixed >>> 16);
}
