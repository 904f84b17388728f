/** Converts between buffers and Lua strings, which use one code unit per byte. */
import { allocPooled, emptyBytes, readLatin1 } from '../../../base/bytes.ts';

/** Up to this length, a loop is faster than the Buffer methods. */
const loopBytesMax = 24;

export function textFrom(bytes: Uint8Array, start = 0, end = bytes.length): string {
  return readLatin1(bytes, start, end);
}

export function bytesFrom(text: string): Buffer {
  const { length } = text;
  if (length > loopBytesMax) return Buffer.from(text, 'latin1');
  const bytes = allocPooled(length);
  for (let at = 0; at < length; at += 1) bytes[at] = text.charCodeAt(at);
  return bytes;
}

const placesCount = 64;
const sharedBytesMax = 64;
const texts = new Array<string>(placesCount).fill('');
const shared = new Array<Buffer>(placesCount).fill(emptyBytes);

/**
 * Like `luaStringToBytes`, but caches short strings because scripts repeat the same command names
 * and keys. The caller must not modify the result.
 */
export function sharedBytesFrom(text: string): Buffer {
  const { length } = text;
  if (length === 0 || length > sharedBytesMax) return bytesFrom(text);
  const ends = text.charCodeAt(0) * 5 + text.charCodeAt(length - 1);
  const place = (ends + length * 7) % placesCount;
  if (texts[place] !== text) {
    texts[place] = text;
    shared[place] = bytesFrom(text);
  }
  return shared[place] as Buffer;
}
