/**
 * Rate-limits log messages that remote hosts can trigger. Each message is logged at most once per
 * host in ten minutes, unless the host connects successfully in between. A host that keeps
 * reconnecting therefore cannot flood the log, but an operator still sees every change.
 */
import type { System } from '../../base/runtime/interfaces.ts';
import { maxLoggedHosts, peerLogIntervalMs } from './limits.ts';

export type PeerLogLevel = 'verbose' | 'warning';

export class PeerLogLimiter {
  readonly #system: System;
  /** When each message was last logged, by host. */
  readonly #loggedAtMs = new Map<string, Map<string, number>>();

  constructor(system: System) {
    this.#system = system;
  }

  log(level: PeerLogLevel, host: string, reason: string, fields: object = {}): void {
    const nowMs = this.#system.clock.monotonicMs();
    const known = this.#reasonsOf(host, nowMs);
    const atMs = known?.get(reason) ?? Number.NEGATIVE_INFINITY;
    if (known === undefined || nowMs - atMs < peerLogIntervalMs) return;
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
    if (this.#loggedAtMs.size >= maxLoggedHosts) this.#evictExpired(nowMs);
    if (this.#loggedAtMs.size >= maxLoggedHosts) return undefined;
    const reasons = new Map<string, number>();
    this.#loggedAtMs.set(host, reasons);
    return reasons;
  }

  #evictExpired(nowMs: number): void {
    for (const [host, reasons] of this.#loggedAtMs) {
      const lastAtMs = Math.max(...reasons.values());
      if (nowMs - lastAtMs >= peerLogIntervalMs) this.#loggedAtMs.delete(host);
    }
  }
}
