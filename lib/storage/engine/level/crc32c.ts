/** Computes LevelDB's CRC-32C. Long inputs use the processor's instruction, which is four times as fast. */

import { createRequire } from 'node:module';
import { computeCrc32c } from '../../../base/crc32.ts';

type Checksum = (bytes: Buffer) => number;

/** For shorter inputs, calling the addon costs more than it saves. */
const minAddonBytes = 512;
let checksumLong: Checksum | undefined;

/** Returns the CRC-32C of bytes[start .. end). */
export function crc32cOf(bytes: Buffer, start: number, end: number): number {
  if (end - start < minAddonBytes) return computeCrc32c(bytes, start, end, 0);
  checksumLong ??= loadAddon();
  return checksumLong(bytes.subarray(start, end));
}

/** The addon is missing on some platforms, and in an application that bundles this server. */
function loadAddon(): Checksum {
  try {
    const addon: typeof import('@node-rs/crc32') = createRequire(import.meta.url)('@node-rs/crc32');
    return addon.crc32c;
  } catch {
    return (bytes) => computeCrc32c(bytes, 0, bytes.length, 0);
  }
}
