/** Conditions on the current value of a string: IFEQ, IFNE, IFDEQ and IFDNE. */
import { createRequire } from 'node:module';
import { RedisError } from '../../base/errors.ts';

export const comparisons = ['ifeq', 'ifne', 'ifdeq', 'ifdne'] as const;

export interface ValueCondition {
  readonly comparison: (typeof comparisons)[number];
  /** A value, or a digest. */
  readonly operand: Buffer;
}

const digestLength = 16;

type Xxhash = typeof import('@node-rs/xxhash');
let xxhash: Xxhash | undefined;

/** The addon is loaded on first use, so an application that bundles this server need not know it. */
function loadXxhash(): Xxhash {
  try {
    xxhash ??= createRequire(import.meta.url)('@node-rs/xxhash') as Xxhash;
    return xxhash;
  } catch {
    throw new RedisError('ERR digests need the package @node-rs/xxhash, which could not be loaded');
  }
}

/** Returns the 64-bit XXH3 hash in hexadecimal. */
export function digestOf(bytes: Buffer): string {
  return loadXxhash().xxh3.xxh64(bytes).toString(16).padStart(digestLength, '0');
}

/** A missing key differs from every value. */
export function isSatisfied(
  { comparison, operand }: ValueCondition,
  current: Buffer | undefined,
): boolean {
  const wantsEqual = comparison === 'ifeq' || comparison === 'ifdeq';
  if (current === undefined) return !wantsEqual;
  if (comparison === 'ifeq' || comparison === 'ifne') return current.equals(operand) === wantsEqual;
  if (operand.length !== digestLength)
    throw new RedisError(`ERR must be exactly ${digestLength} hexadecimal characters`);
  return (digestOf(current) === operand.toString('latin1').toLowerCase()) === wantsEqual;
}
