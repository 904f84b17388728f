/**
 * Limits the memory used by a transaction's writes. A transaction retains every version of a value
 * for rollback, so a few short commands could otherwise allocate gigabytes.
 */

import { peerErrorTexts } from '../../base/error-codes.ts';
import { RedisError } from '../../base/errors.ts';
import type { Record } from '../../model/causal/record.ts';

const maxBytes = 1024 ** 3;
const tooLarge = `ERR the transaction or script would write more than 1 GB, and ${peerErrorTexts.rolledBack}`;

/** Shorter values are not worth checking for shared memory. */
const minSharedBytes = 256;

export class WrittenBytes {
  bytes = 0;

  /** Counts a written record. `before` is the transaction's previous write to the key. */
  add(record: Record, before: Record | undefined): void {
    for (const { bytes } of record.siblings) {
      const mayShare = before !== undefined && bytes.length >= minSharedBytes;
      if (!(mayShare && sharesMemory(bytes, before))) this.bytes += bytes.length;
    }
  }

  /** Counts the rows that another node has staged for the transaction. */
  addRemote(bytes: number): void {
    this.bytes += bytes;
    this.check();
  }

  /** Throws once the limit has been exceeded, even if that write was later rolled back. */
  check(): void {
    if (this.bytes > maxBytes) throw new RedisError(tooLarge, 'aborted');
  }
}

/**
 * True if the value reuses a sibling's memory, as after EXPIRE or an in-place patch
 * (patched-values.ts).
 */
function sharesMemory({ buffer, byteOffset }: Buffer, { siblings }: Record): boolean {
  return siblings.some(({ bytes }) => bytes.buffer === buffer && bytes.byteOffset === byteOffset);
}
