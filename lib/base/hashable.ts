/** Makes strings of any length efficient to use as `Map` or `Set` keys. */
import { createHash } from 'node:crypto';
import { mapKey } from './bytes.ts';

/**
 * V8 hashes longer strings by length only, so all keys of the same length would collide in a `Map`.
 */
export const maxHashedChars = 16_383;

/** This character cannot occur in a latin1 string, so a digest never collides with a short key. */
const digestPrefix = '\u0100';

/**
 * Returns a unique `Map` key for a latin1 string: the string itself, or its SHA-256 if it is too
 * long for V8 to hash.
 */
export function toHashableString(text: string): string {
  if (text.length <= maxHashedChars) return text;
  return digestPrefix + createHash('sha256').update(text, 'latin1').digest('base64');
}

export function hashableKey(bytes: Buffer): string {
  return toHashableString(mapKey(bytes));
}
