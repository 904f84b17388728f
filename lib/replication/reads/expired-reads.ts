/**
 * Completes a read that has found expired values. A quorum read is linearizable, except that an open
 * proposal may still extend a key's life. The key's coordinator rules that out, and the read is then
 * repeated (rule: ordered expiry).
 */

import { hasCode, RedisError } from '../../base/errors.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import type { VisibleValue } from '../../model/strings/update.ts';
import type { KeyValues } from '../operations/coordinator.ts';
import type { ExpiryBarrier } from '../quorum/expiry-barrier.ts';

export interface ExpiredReadDeps {
  readonly expiries: ExpiryBarrier;
  readonly system: Pick<System, 'clock'>;
}

export interface ExpiredRead<Other extends string> {
  /** Ends all open proposals on the key at this index. Returns undefined if its read is not fenced. */
  fence(index: number): PromiseLike<unknown> | undefined;
  readAgain(): MaybePromise<KeyValues | Other>;
}

export function hasExpired({ system }: ExpiredReadDeps, value: VisibleValue | undefined): boolean {
  return value !== undefined && value.expireAtMs !== 0 && value.expireAtMs <= system.clock.wallMs();
}

/** Confirms each expiry, and returns the values with undefined in place of the expired ones. */
export async function confirmExpiries<Other extends string = never>(
  deps: ExpiredReadDeps,
  first: KeyValues,
  read: ExpiredRead<Other>,
): Promise<KeyValues | Other> {
  /** For each key, the latest expiry time that had passed on all members before it was fenced. */
  const fencedUpToMs = first.map(() => 0);
  let values: KeyValues | Other = first;
  while (typeof values !== 'string') {
    const live = await Promise.all(values.map((value) => deps.expiries.confirmValue(value)));
    const fences: PromiseLike<unknown>[] = [];
    for (const [at, value] of values.entries()) {
      if (value === undefined || live[at] !== undefined) continue;
      if (value.expireAtMs <= (fencedUpToMs[at] ?? 0)) continue;
      fencedUpToMs[at] = Math.max(value.expireAtMs, deps.expiries.slowestClock.wallMs());
      const fence = read.fence(at);
      if (fence !== undefined) fences.push(fence);
    }
    if (fences.length === 0) return live;
    await Promise.all(fences).catch(throwAsRefusal);
    values = await read.readAgain();
  }
  return values;
}

function throwAsRefusal(error: unknown): never {
  throw hasCode(error, 'uncertain')
    ? new RedisError('CLUSTERDOWN no majority has confirmed that the key has expired')
    : error;
}
