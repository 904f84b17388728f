/** Numbers and strings of bytes. Strings have one code unit for each byte. */
import { textFrom } from '../values/latin1.ts';

const scratch = Buffer.alloc(8);

function written(write: () => void, length: number): string {
  write();
  return textFrom(scratch, 0, length);
}

/** The lowest bytes of an integer, most significant first. */
export function integerBytes(value: number | bigint, length: number): string {
  const whole = BigInt.asUintN(64, BigInt(value));
  const bytes = written(() => scratch.writeBigUInt64BE(whole), 8);
  return length > 8 ? '\0'.repeat(length - 8) + bytes : bytes.slice(8 - length);
}

export function floatBytes(value: number): string {
  return written(() => scratch.writeFloatBE(value), 4);
}

export function doubleBytes(value: number): string {
  // NaN as processors make it.
  return Number.isNaN(value)
    ? '\xff\xf8\0\0\0\0\0\0'
    : written(() => scratch.writeDoubleBE(value), 8);
}

function read(bytes: string): Buffer {
  scratch.fill(0, 0, 8);
  scratch.write(bytes.slice(-8), Math.max(8 - bytes.length, 0), 'latin1');
  return scratch;
}

/** Most significant byte first; of more than 8 bytes the last 8. */
export function numberOf(bytes: string): bigint {
  return read(bytes).readBigUInt64BE();
}

export function floatOf(bytes: string): number {
  return read(bytes).readFloatBE(4);
}

export function doubleOf(bytes: string): number {
  return read(bytes).readDoubleBE();
}
