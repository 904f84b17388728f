/** Strings of Lua are bytes: text with one code unit for each. */
import { emptyBytes, room, textIn } from '../../../base/bytes.ts';

/** Up to it a loop is faster than a call of Buffer. */
const loopBytesMax = 24;

export function textFrom(bytes: Uint8Array, start = 0, end = bytes.length): string {
  return textIn(bytes, start, end);
}

export function bytesFrom(text: string): Buffer {
  const { length } = text;
  if (length > loopBytesMax) return Buffer.from(text, 'latin1');
  const bytes = room(length);
  for (let at = 0; at < length; at += 1) bytes[at] = text.charCodeAt(at);
  return bytes;
}

const placesCount = 64;
const sharedBytesMax = 64;
const texts = new Array<string>(placesCount).fill('');
const shared = new Array<Buffer>(placesCount).fill(emptyBytes);

/**
 * As `bytesFrom`, for bytes that stay as they are: scripts say the same words again and again, and
 * name the same key in each of their commands.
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
