/** Converts between numbers and big-endian byte strings (one code unit per byte). */
import { bytesToLuaString } from '../values/latin1.ts';

const scratch = Buffer.alloc(8);

function encodeWith(write: () => void, length: number): string {
  write();
  return bytesToLuaString(scratch, 0, length);
}

/** Encodes the low `length` bytes of an integer in big-endian order. */
export function packInteger(value: number | bigint, length: number): string {
  const whole = BigInt.asUintN(64, BigInt(value));
  const bytes = encodeWith(() => scratch.writeBigUInt64BE(whole), 8);
  return length > 8 ? '\0'.repeat(length - 8) + bytes : bytes.slice(8 - length);
}

export function packFloat(value: number): string {
  return encodeWith(() => scratch.writeFloatBE(value), 4);
}

export function packDouble(value: number): string {
  // Use the NaN bit pattern that x86 arithmetic produces.
  return Number.isNaN(value)
    ? '\xff\xf8\0\0\0\0\0\0'
    : encodeWith(() => scratch.writeDoubleBE(value), 8);
}

function read(bytes: string): Buffer {
  scratch.fill(0, 0, 8);
  scratch.write(bytes.slice(-8), Math.max(8 - bytes.length, 0), 'latin1');
  return scratch;
}

/** Decodes a big-endian unsigned integer, using only the last 8 bytes of longer input. */
export function unpackUint64(bytes: string): bigint {
  return read(bytes).readBigUInt64BE();
}

export function unpackFloat(bytes: string): number {
  return read(bytes).readFloatBE(4);
}

export function unpackDouble(bytes: string): number {
  return read(bytes).readDoubleBE();
}
