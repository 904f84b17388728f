/**
 * The memory of what a unit of work has written. It keeps every version of a value until it ends,
 * to be able to take changes back, and a few short commands can make gigabytes of them.
 */

import { wireText } from '../../base/error-codes.ts';
import { RedisError } from '../../base/errors.ts';
import type { Record } from '../../model/causal/record.ts';

const bytesMax = 1024 ** 3;
const tooLarge = `ERR the transaction or script would write more than 1 GB, and ${wireText.rolledBack}`;

/** It is not worth asking whether a shorter value shares its memory. */
const sharedBytesMin = 256;

export class WrittenBytes {
  #bytes = 0;

  /** `before`: what the unit had written to the same key. Throws as `check` does. */
  add(record: Record, before: Record | undefined): void {
    for (const { bytes } of record.siblings) {
      const mayShare = before !== undefined && bytes.length >= sharedBytesMin;
      if (!(mayShare && sharesMemory(bytes, before))) this.#bytes += bytes.length;
    }
    this.check();
  }

  /** Throws from the change on that was too much, also if that was taken back. */
  check(): void {
    if (this.#bytes > bytesMax) throw new RedisError(tooLarge, 'aborted');
  }
}

/** As after EXPIRE, or a change in place (patched-values.ts). */
function sharesMemory({ buffer, byteOffset }: Buffer, { siblings }: Record): boolean {
  return siblings.some(({ bytes }) => bytes.buffer === buffer && bytes.byteOffset === byteOffset);
}
