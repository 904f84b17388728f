/**
 * Finds the common prefix of keys that are used together: `queue:mail:` for `queue:mail:wait` and
 * `queue:mail:done`, or `mail` for `mail` and `mail:done`.
 */

import { emptyBytes } from '../../../base/bytes.ts';
import type { RecordKey } from '../../../storage/records/record-key.ts';

/** The prefix only affects routing and statistics, so a sample of the keys is enough. */
const maxSampledKeys = 100;

export function samplePrefix(recordKeys: readonly RecordKey[]): Buffer {
  return commonKeyPrefix(recordKeys.slice(0, maxSampledKeys).map(({ key }) => key));
}

/**
 * Returns the common prefix up to its last non-alphanumeric character. If it has none, returns the
 * whole word with which all names start, or else an empty buffer.
 */
export function commonKeyPrefix(names: readonly Buffer[]): Buffer {
  const [first = emptyBytes, ...others] = names;
  const shared = others.reduce(
    (limit, name) => commonPrefixLength(first, name, limit),
    first.length,
  );
  let end = shared;
  while (end > 0 && isWordByte(first[end - 1] as number)) end -= 1;
  const isWord = end === 0 && names.every((name) => !isWordByte(name[shared] ?? noWordByte));
  return first.subarray(0, isWord ? shared : end);
}

function commonPrefixLength(a: Buffer, b: Buffer, limit: number): number {
  let count = 0;
  while (count < limit && count < b.length && a[count] === b[count]) count += 1;
  return count;
}

/** Represents the end of a name. */
const noWordByte = 0;

/** Bytes of non-ASCII characters also count as word characters. */
function isWordByte(byte: number): boolean {
  const letter = byte | 0x20;
  return (letter >= 0x61 && letter <= 0x7a) || (byte >= 0x30 && byte <= 0x39) || byte >= 0x80;
}
