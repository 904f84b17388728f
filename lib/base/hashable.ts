/** Keys of a `Map` or `Set` for texts of any length. */
import { createHash } from 'node:crypto';
import { mapKey } from './bytes.ts';

/** V8 hashes longer strings by their length alone, so a `Map` compares all of one length. */
export const hashedCharsMax = 16_383;

/** No text of bytes has this character. */
const digestMark = '\u0100';

/**
 * Equal for equal texts of bytes only, and found in a `Map` at once: the text itself, or the
 * SHA-256 of a long one.
 */
export function hashable(text: string): string {
  if (text.length <= hashedCharsMax) return text;
  return digestMark + createHash('sha256').update(text, 'latin1').digest('base64');
}

export function hashableKey(bytes: Buffer): string {
  return hashable(mapKey(bytes));
}
