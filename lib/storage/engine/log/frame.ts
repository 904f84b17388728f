/**
 * A frame is the encoding of one batch in the commit log and the object buffer.
 *
 *   frame = length u32 | crc32 of the rest u32 | number u48 | synced u48 | 4 bytes 0 | entries
 *   entry = row length u32 (2^32 - 1: deleted) | key length u32 | hash u32 | 8 bytes | key | row
 *
 * Lengths and hashes are little-endian. Frames and entries are 8-byte aligned. Frame numbers are
 * consecutive, even across restarts; *synced* is the last frame that was durable when this one was
 * written. The last 8 bytes of an entry header are zero in the log and are reserved for the buffer.
 */
import { readU48, view, writeU48 } from '../../../base/bytes.ts';
import type { Crc32 } from '../row.ts';
import type { RowChange } from '../storage.ts';

export const frameHeaderBytes = 24;
export const entryHeaderBytes = 20;
/** The row length of a deletion, as a signed integer. */
export const deletedLength = -1;
const crcAt = 4;
const crcEnd = 8;
const numberAt = 8;
const syncedAt = 14;
const restAt = 20;

export function frameLength(changes: readonly RowChange[]): number {
  let length = frameHeaderBytes;
  for (const { key, row } of changes) length += entryLength(key.length, row?.length ?? 0);
  return length;
}

export function entryLength(keyLength: number, rowLength: number): number {
  const length = entryHeaderBytes + keyLength + rowLength + 7;
  return length - (length % 8);
}

export function sealFrame(frame: Buffer, number: number, synced: number, crc32: Crc32): void {
  writeU48(frame, number, numberAt);
  writeU48(frame, synced, syncedAt);
  frame.fill(0, restAt, frameHeaderBytes);
  frame.writeUInt32LE(crc32(view(frame, crcEnd, frame.length)), crcAt);
}

export function frameNumber(bytes: Buffer, start = 0): number {
  return readU48(bytes, start + numberAt);
}

export function lastSyncedFrameNumber(frame: Buffer): number {
  return readU48(frame, syncedAt);
}

/**
 * Returns the frames with valid checksums. Stops at a corrupt length, because the next frame cannot
 * be located.
 */
export function parseValidFrames(bytes: Buffer, start: number, crc32: Crc32): Buffer[] {
  const frames: Buffer[] = [];
  for (let at = start; at + frameHeaderBytes <= bytes.length;) {
    const length = bytes.readUInt32LE(at);
    if (length < frameHeaderBytes || length % 8 !== 0 || at + length > bytes.length) break;
    const frame = bytes.subarray(at, at + length);
    if (crc32(frame.subarray(crcEnd)) === frame.readUInt32LE(crcAt)) frames.push(frame);
    at += length;
  }
  return frames;
}
