/**
 * Reads, counts and searches bits, most significant first. Ranges are inclusive and must lie within
 * the string, which is read one window at a time.
 */

import type { StringView } from '../../model/strings/segments.ts';

/** Windows grow to this size, so that a search that ends early reads little. */
const maxWindowBytes = 256 * 1024;
const firstWindowBytes = 1024;

/** Bits past the end are 0. */
export function bitAt(value: StringView, offset: number): 0 | 1 {
  const at = Math.floor(offset / 8);
  return at < value.length ? bitIn(value.read(at, at + 1), offset % 8) : 0;
}

function bitIn(bytes: Buffer, offset: number): 0 | 1 {
  return ((bytes[offset >>> 3] as number) >> (7 - (offset & 7))) & 1 ? 1 : 0;
}

/** A part of a range. `first` and `last` count from `startBit`, the first bit of `bytes`. */
interface Window {
  readonly bytes: Buffer;
  readonly startBit: number;
  readonly first: number;
  readonly last: number;
}

function* windowsOf(value: StringView, firstBit: number, lastBit: number): Generator<Window> {
  const end = Math.floor(lastBit / 8) + 1;
  let size = firstWindowBytes;
  for (let bit = firstBit; bit <= lastBit; size = Math.min(2 * size, maxWindowBytes)) {
    const from = Math.floor(bit / 8);
    const to = Math.min(from + size, end);
    const startBit = 8 * from;
    const last = Math.min(lastBit, 8 * to - 1) - startBit;
    yield { bytes: value.read(from, to), startBit, first: bit - startBit, last };
    bit = 8 * to;
  }
}

const popcounts: Uint8Array = Uint8Array.from({ length: 256 }, (_, byte) => {
  let ones = 0;
  for (let rest = byte; rest > 0; rest >>= 1) ones += rest & 1;
  return ones;
});

/** Counts the set bits in [firstBit, lastBit]; 0 if the range is empty. */
export function countBits(value: StringView, firstBit: number, lastBit: number): number {
  let count = 0;
  for (const window of windowsOf(value, firstBit, lastBit)) count += countIn(window);
  return count;
}

function countIn({ bytes, first, last }: Window): number {
  let count = 0;
  for (let at = 0; at < bytes.length; at += 1) count += popcounts[bytes[at] as number] as number;
  const before = (bytes[0] as number) >> (8 - first);
  const after = (bytes[last >>> 3] as number) & ((1 << (7 - (last & 7))) - 1);
  return count - (popcounts[before] as number) - (popcounts[after] as number);
}

/** Returns the offset of the first bit equal to `bit` in [firstBit, lastBit], or -1. */
export function findBit(value: StringView, bit: 0 | 1, firstBit: number, lastBit: number): number {
  for (const window of windowsOf(value, firstBit, lastBit)) {
    const found = findIn(window, bit);
    if (found >= 0) return window.startBit + found;
  }
  return -1;
}

function findIn({ bytes, first, last }: Window, bit: 0 | 1): number {
  const skippableByte = bit === 1 ? 0x00 : 0xff;
  for (let at = first; at <= last;) {
    if ((at & 7) === 0 && bytes[at >>> 3] === skippableByte) at += 8;
    else if (bitIn(bytes, at) === bit) return at;
    else at += 1;
  }
  return -1;
}
