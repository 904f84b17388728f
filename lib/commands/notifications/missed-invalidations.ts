/**
 * Invalidates client caches after changes that possibly no node announced. There are two cases: a
 * write that ended with `-UNCERTAIN`, and an expiry that each owner left to another because they
 * disagreed about the preferred coordinator. The affected keys are not recorded, so clients are
 * told to drop their entire cache.
 */
import type { System, Timer } from '../../base/runtime/interfaces.ts';
import type { Settings } from '../settings/settings.ts';

/** Minimum interval between two invalidations of all keys. */
const checkIntervalMs = 500;

interface MissedInvalidationsDependencies {
  readonly settings: Settings;
  readonly system: System;
  routingVersion(): number;
}

export class MissedInvalidations {
  readonly #deps: MissedInvalidationsDependencies;
  readonly #invalidateAll: () => void;
  #timer: Timer | undefined;
  /** All times in this class are on the monotonic clock. */
  #watchUntilMs = 0;
  #routingVersion = 0;
  #isDue = false;
  /** The time by which the latest uncertain write will have reached all live owners. */
  #replicatedAtMs = Number.POSITIVE_INFINITY;

  constructor(deps: MissedInvalidationsDependencies, invalidateAll: () => void) {
    this.#deps = deps;
    this.#invalidateAll = invalidateAll;
  }

  uncertainWrite(): void {
    this.#watch();
    this.#isDue = true;
    this.#replicatedAtMs = this.#watchUntilMs;
  }

  /**
   * Watches for routing changes after an expiry was left to another owner. If the owners disagreed
   * about who announces it, one of them will change its routing as their views converge.
   */
  expiryLeftToOthers(): void {
    this.#watch();
  }

  #watch(): void {
    const { system, settings } = this.#deps;
    const durationMs = settings.number('request-timeout-ms') + settings.number('peer-silence-ms');
    this.#watchUntilMs = system.clock.monotonicMs() + durationMs;
    if (this.#timer !== undefined) return;
    this.#routingVersion = this.#deps.routingVersion();
    this.#timer = system.timers.every(checkIntervalMs, () => this.#check());
  }

  #check(): void {
    const routingVersion = this.#deps.routingVersion();
    const nowMs = this.#deps.system.clock.monotonicMs();
    const isReplicated = nowMs >= this.#replicatedAtMs;
    if (this.#isDue || isReplicated || routingVersion !== this.#routingVersion)
      this.#invalidateAll();
    this.#isDue = false;
    this.#routingVersion = routingVersion;
    if (isReplicated) this.#replicatedAtMs = Number.POSITIVE_INFINITY;
    if (nowMs < this.#watchUntilMs) return;
    this.#timer?.cancel();
    this.#timer = undefined;
  }
}
