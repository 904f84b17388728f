/**
 * Maps keys to slots and partitions. As in Redis Cluster, the slot is the CRC16/XMODEM of the key
 * modulo 16384. If the key has a hash tag (non-empty text between the first `{` and the next `}`),
 * only the tag is hashed. Each of the Q partitions is a range of 16384/Q slots (Dynamo 6.2,
 * strategy 3).
 *
 * A ring may store a key in another slot than this one (key-placement.ts).
 */
import { assert } from '../../base/assert.ts';

export const slotCount = 16384;

const openBrace = 0x7b;
const closeBrace = 0x7d;

const crcTable = new Uint16Array(256).map((_, byte) => {
  let crc = byte << 8;
  for (let bit = 0; bit < 8; bit += 1) crc = crc & 0x8000 ? (crc << 1) ^ 0x1021 : crc << 1;
  return crc;
});

/** Returns the slot that Redis Cluster assigns to the key. */
export function slotOf(key: Buffer): number {
  let crc = 0;
  for (let at = 0; at < key.length; at += 1) {
    const byte = key[at] as number;
    if (byte === openBrace) return slotOfTag(key, at + 1);
    crc = updateCrc16(crc, byte);
  }
  return crc % slotCount;
}

/** Returns the slot of a key whose first `{` is at `start - 1`. */
function slotOfTag(key: Buffer, start: number): number {
  const end = tagEnd(key, start);
  return end < 0 ? slotOfRange(key, 0, key.length) : slotOfRange(key, start, end);
}

export function hasHashTag(key: Buffer): boolean {
  for (let at = 0; at < key.length; at += 1)
    if (key[at] === openBrace) return tagEnd(key, at + 1) >= 0;
  return false;
}

/** Returns -1 if the tag is empty or has no end. */
function tagEnd(key: Buffer, start: number): number {
  let end = start;
  while (end < key.length && key[end] !== closeBrace) end += 1;
  return end > start && end < key.length ? end : -1;
}

export function slotOfRange(key: Buffer, start: number, end: number): number {
  let crc = 0;
  for (let at = start; at < end; at += 1) crc = updateCrc16(crc, key[at] as number);
  return crc % slotCount;
}

export function partitionOf(slot: number, partitions: number): number {
  assert(slot >= 0 && slot < slotCount, 'slot must be in the range 0..16383');
  return Math.floor((slot * partitions) / slotCount);
}

function updateCrc16(crc: number, byte: number): number {
  return ((crc << 8) & 0xffff) ^ (crcTable[(crc >> 8) ^ byte] as number);
}
