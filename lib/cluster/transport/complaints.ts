/**
 * Rate-limits log messages that remote hosts can trigger. Each message is logged at most once per
 * host in ten minutes, unless the host connects successfully in between. A host that keeps
 * reconnecting therefore cannot flood the log, but an operator still sees every change.
 */
import type { System } from '../../base/runtime/ports.ts';
import { complaintPeriodMs, complaintsMax } from './limits.ts';

export type ComplaintLevel = 'verbose' | 'warning';

export class Complaints {
  readonly #system: System;
  /** When each message was last logged, by host. */
  readonly #loggedAtMs = new Map<string, Map<string, number>>();

  constructor(system: System) {
    this.#system = system;
  }

  complain(level: ComplaintLevel, host: string, reason: string, fields: object = {}): void {
    const nowMs = this.#system.clock.monotonicMs();
    const known = this.#reasonsOf(host, nowMs);
    const atMs = known?.get(reason) ?? Number.NEGATIVE_INFINITY;
    if (known === undefined || nowMs - atMs < complaintPeriodMs) return;
    known.set(reason, nowMs);
    this.#system.log[level](reason, { host, ...fields });
  }

  /**
   * Resets a host after a successful connection, so that its next problem is logged immediately.
   */
  clear(host: string): void {
    this.#loggedAtMs.delete(host);
  }

  /**
   * Returns the host's log history. Returns undefined if too many hosts are tracked, which
   * suppresses logging until some expire.
   */
  #reasonsOf(host: string, nowMs: number): Map<string, number> | undefined {
    const known = this.#loggedAtMs.get(host);
    if (known !== undefined) return known;
    if (this.#loggedAtMs.size >= complaintsMax) this.#forgetOld(nowMs);
    if (this.#loggedAtMs.size >= complaintsMax) return undefined;
    const reasons = new Map<string, number>();
    this.#loggedAtMs.set(host, reasons);
    return reasons;
  }

  #forgetOld(nowMs: number): void {
    for (const [host, reasons] of this.#loggedAtMs) {
      const lastAtMs = Math.max(...reasons.values());
      if (nowMs - lastAtMs >= complaintPeriodMs) this.#loggedAtMs.delete(host);
    }
  }
}
