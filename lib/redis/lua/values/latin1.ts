/** Converts between buffers and Lua strings, which use one code unit per byte. */
import { allocPooled, emptyBytes, readLatin1 } from '../../../base/bytes.ts';

/** Up to this length, a loop is faster than the Buffer methods. */
const maxLoopBytes = 24;

export function bytesToLuaString(bytes: Uint8Array, start = 0, end = bytes.length): string {
  return readLatin1(bytes, start, end);
}

export function luaStringToBytes(text: string): Buffer {
  const { length } = text;
  if (length > maxLoopBytes) return Buffer.from(text, 'latin1');
  const bytes = allocPooled(length);
  for (let at = 0; at < length; at += 1) bytes[at] = text.charCodeAt(at);
  return bytes;
}

const cacheSize = 64;
const maxSharedBytes = 64;
const texts = new Array<string>(cacheSize).fill('');
const shared = new Array<Buffer>(cacheSize).fill(emptyBytes);

/**
 * Like `luaStringToBytes`, but caches short strings because scripts repeat the same command names
 * and keys. The caller must not modify the result.
 */
export function luaStringToCachedBytes(text: string): Buffer {
  const { length } = text;
  if (length === 0 || length > maxSharedBytes) return luaStringToBytes(text);
  const ends = text.charCodeAt(0) * 5 + text.charCodeAt(length - 1);
  const bucket = (ends + length * 7) % cacheSize;
  if (texts[bucket] !== text) {
    texts[bucket] = text;
    shared[bucket] = luaStringToBytes(text);
  }
  return shared[bucket] as Buffer;
}
