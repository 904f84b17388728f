/**
 * What the names of keys that are used together have in common: `queue:mail:` for `queue:mail:wait`
 * and `queue:mail:done`, `mail` for `mail` and `mail:done`.
 */
import { emptyBytes } from '../../base/bytes.ts';

/**
 * Up to the last sign that is neither a letter nor a digit; if there is none, the word with which
 * all begin; often nothing.
 */
export function sharedBeginning(names: readonly Buffer[]): Buffer {
  const [first = emptyBytes, ...others] = names;
  const shared = others.reduce((most, name) => sharedBytes(first, name, most), first.length);
  let end = shared;
  while (end > 0 && isWordByte(first[end - 1] as number)) end -= 1;
  const isWord = end === 0 && names.every((name) => !isWordByte(name[shared] ?? noWordByte));
  return first.subarray(0, isWord ? shared : end);
}

function sharedBytes(a: Buffer, b: Buffer, most: number): number {
  let count = 0;
  while (count < most && count < b.length && a[count] === b[count]) count += 1;
  return count;
}

/** Stands for the end of a name. */
const noWordByte = 0;

/** The bytes of characters beyond ASCII belong to words as well. */
function isWordByte(byte: number): boolean {
  const letter = byte | 0x20;
  return (letter >= 0x61 && letter <= 0x7a) || (byte >= 0x30 && byte <= 0x39) || byte >= 0x80;
}
