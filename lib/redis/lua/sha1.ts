import { createHash } from 'node:crypto';

/** Returns the SHA-1 digest as 40 lower-case hex digits, the form that identifies scripts. */
export function sha1(bytes: Uint8Array): string {
  return createHash('sha1').update(bytes).digest('hex');
}
