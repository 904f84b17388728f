/**
 * Members read the time of the ring a millisecond or so apart (cluster/membership/ring-clock.ts). So a node
 * that finds a value expired may be the first one. It tells a client only when the value has
 * expired at all members; else the next read, through another node, could show it again.
 */
import { Deferred, type Later } from '../../../base/later.ts';
import type { Clock, System } from '../../../base/runtime/ports.ts';
import type { Sibling } from '../../../model/causal/record.ts';
import type { Visible } from '../../../model/strings/update.ts';

export class Expiries {
  /** No member is behind this clock: what has expired by it has expired everywhere. */
  readonly latest: Pick<Clock, 'wallMs'>;
  /** How far the clocks of other members may be from this one. */
  readonly spreadMs: () => number;
  readonly #system: System;

  constructor(system: System, spreadMs: () => number) {
    this.spreadMs = spreadMs;
    this.#system = system;
    this.latest = { wallMs: () => system.clock.wallMs() - spreadMs() };
  }

  /** What a client is told of a value that is there by the latest clock. */
  told(shown: Visible | undefined): Later<Visible | undefined> {
    if (shown === undefined || shown.expireAtMs === 0) return shown;
    if (shown.expireAtMs > this.#system.clock.wallMs()) return shown;
    return this.#overAt(shown.expireAtMs).then(() => undefined);
  }

  /** The next moment at which each of these values is there for all members, or for none. */
  settled(siblings: readonly Pick<Sibling, 'expireAtMs'>[]): Later<number> {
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
    this.#system.timers.after(expireAtMs - this.latest.wallMs(), () => over.settle());
    return over;
  }
}
