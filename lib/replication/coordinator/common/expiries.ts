/**
 * Keeps expiry monotonic across nodes. Members' readings of ring time differ by about a millisecond
 * (cluster/membership/ring-clock.ts), so one node may see a value expire before the others. It
 * delays its reply until the value has expired on all members; otherwise a later read through
 * another node could return the value again.
 */
import { Deferred, type MaybePromise } from '../../../base/later.ts';
import type { Clock, System } from '../../../base/runtime/ports.ts';
import type { Sibling } from '../../../model/causal/record.ts';
import type { VisibleValue } from '../../../model/strings/update.ts';

export class Expiries {
  /**
   * A lower bound on all members' clocks. A value that has expired by this clock has expired
   * everywhere.
   */
  readonly latest: Pick<Clock, 'wallMs'>;
  /** Maximum skew between this node's clock and any other member's. */
  readonly spreadMs: () => number;
  readonly #system: System;

  constructor(system: System, spreadMs: () => number) {
    this.spreadMs = spreadMs;
    this.#system = system;
    this.latest = { wallMs: () => system.clock.wallMs() - spreadMs() };
  }

  /**
   * Returns `value` unless it has expired locally. If it has, waits until it has expired on all
   * members and returns undefined.
   */
  told(shown: VisibleValue | undefined): MaybePromise<VisibleValue | undefined> {
    if (shown === undefined || shown.expireAtMs === 0) return shown;
    if (shown.expireAtMs > this.#system.clock.wallMs()) return shown;
    return this.#overAt(shown.expireAtMs).then(() => undefined);
  }

  /**
   * Waits until no sibling has expired here but may still be live on another member, then returns
   * the current time.
   */
  settled(siblings: readonly Pick<Sibling, 'expireAtMs'>[]): MaybePromise<number> {
    const nowMs = this.#system.clock.wallMs();
    const certainMs = this.latest.wallMs();
    let latestMs = 0;
    for (const { expireAtMs } of siblings) {
      if (expireAtMs > certainMs && expireAtMs <= nowMs) latestMs = Math.max(latestMs, expireAtMs);
    }
    return latestMs === 0 ? nowMs : this.#overAt(latestMs).then(() => this.settled(siblings));
  }

  #overAt(expireAtMs: number): Deferred<void> {
    const over = new Deferred<void>();
    this.#system.timers.after(expireAtMs - this.latest.wallMs(), () => over.resolve());
    return over;
  }
}
