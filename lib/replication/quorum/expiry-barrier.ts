/**
 * Keeps expiry monotonic across nodes. Members' readings of ring time differ by about a millisecond
 * (cluster/membership/ring-clock.ts), so one node may see a value expire before the others. It
 * delays its reply until the value has expired on all members; otherwise a later read through
 * another node could return the value again.
 */

import { Deferred, type MaybePromise } from '../../base/maybe-promise.ts';
import type { Clock, System } from '../../base/runtime/interfaces.ts';
import type { VisibleValue } from '../../model/strings/update.ts';

export class ExpiryBarrier {
  /**
   * A lower bound on all members' clocks. A value that has expired by this clock has expired
   * everywhere.
   */
  readonly slowestClock: Pick<Clock, 'wallMs'>;
  /** Maximum skew between this node's clock and any other member's. */
  readonly skewMs: () => number;
  readonly #system: System;

  constructor(system: System, skewMs: () => number) {
    this.skewMs = skewMs;
    this.#system = system;
    this.slowestClock = { wallMs: () => system.clock.wallMs() - skewMs() };
  }

  /**
   * Returns `value` unless it has expired locally. If it has, waits until it has expired on all
   * members and returns undefined.
   */
  confirmValue(value: VisibleValue | undefined): MaybePromise<VisibleValue | undefined> {
    if (value === undefined || value.expireAtMs === 0) return value;
    if (value.expireAtMs > this.#system.clock.wallMs()) return value;
    if (value.expireAtMs <= this.slowestClock.wallMs()) return undefined;
    return this.#waitUntilExpired(value.expireAtMs).then(() => undefined);
  }

  /** True if a value has expired here at `nowMs` but may still be live on another member. */
  isAmbiguous(expireAtMs: number, nowMs: number): boolean {
    return expireAtMs !== 0 && expireAtMs <= nowMs && expireAtMs > this.slowestClock.wallMs();
  }

  waitIfAmbiguous(expireAtMs: number, nowMs: number): Deferred<void> | undefined {
    return this.isAmbiguous(expireAtMs, nowMs) ? this.#waitUntilExpired(expireAtMs) : undefined;
  }

  #waitUntilExpired(expireAtMs: number): Deferred<void> {
    const expired = new Deferred<void>();
    this.#system.timers.after(expireAtMs - this.slowestClock.wallMs(), () => expired.resolve());
    return expired;
  }
}
