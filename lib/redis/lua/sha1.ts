import { createHash } from 'node:crypto';

/** As scripts are named by it: 40 digits in lower case. */
export function sha1(bytes: Uint8Array): string {
  return createHash('sha1').update(bytes).digest('hex');
}
