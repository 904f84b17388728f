/**
 * Keeps data from peers out of the disk space reserved for deletes. Refusing a copy is like losing
 * the message: hints and anti-entropy deliver it once there is space. Deletes are always accepted.
 */
import { StoreError } from '../../base/errors.ts';
import { type Record, siblingKind } from '../../model/causal/record.ts';
import type { DiskSpace } from '../engine/disk-space.ts';

export type DiskCapacity = Pick<DiskSpace, 'isExhausted' | 'fits'>;

/** Makes values without bytes, such as the members of a set, count as data. */
const valueOverheadBytes = 64;

export function valueBytes({ siblings }: Record): number {
  let sum = 0;
  for (const { kind, bytes } of siblings) {
    if (kind === siblingKind.value) sum += valueOverheadBytes + bytes.length;
  }
  return sum;
}

export function hasSpaceFor(space: DiskCapacity, bytes: number): boolean {
  return bytes <= 0 || (!space.isExhausted && space.fits(bytes));
}

/** Throws `full` unless the stored values may grow by this many bytes. */
export function requireSpace(space: DiskCapacity, bytes: number): void {
  if (!hasSpaceFor(space, bytes)) throw new StoreError('full');
}

/** Smaller writes are admitted by their command alone (cluster/leadership/full-disks.ts). */
const largeGrowthBytes = 32 * 1024;

/**
 * Throws `full` if a command's result does not fit. A short command can produce much data, as COPY
 * and SETRANGE do. Call it before the result is stored or sent anywhere.
 */
export function requireSpaceForResult(space: DiskCapacity, growthBytes: number): void {
  if (growthBytes > largeGrowthBytes) requireSpace(space, growthBytes);
}
