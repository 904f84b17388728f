/**
 * Log lines that other machines can cause. The same complaint about the same host is logged once in
 * ten minutes, or again after the host was well in between. So a host that keeps connecting cannot
 * fill the log, and an operator who fixes something sees each change.
 */
import type { System } from '../../base/runtime/ports.ts';
import { complaintPeriodMs, complaintsMax } from './limits.ts';

export type ComplaintLevel = 'verbose' | 'warning';

export class Complaints {
  readonly #system: System;
  /** Host -> reason -> when it was logged. */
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

  /** The host is well: the next complaint about it is logged again. */
  clear(host: string): void {
    this.#loggedAtMs.delete(host);
  }

  /**
   * Undefined if there are complaints about too many hosts: nothing is logged until some are
   * forgotten.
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
