/**
 * Invalidates client caches after changes that possibly no node announced. There are two cases: a
 * write that ended with `-UNCERTAIN`, and an expiry that each owner left to another because they
 * disagreed about the preferred coordinator. The affected keys are not recorded, so clients are
 * told to drop their entire cache.
 */
import type { System, Timer } from '../../base/runtime/ports.ts';
import type { Settings } from '../settings/settings.ts';

/** Minimum interval between two invalidations of all keys. */
const lookMs = 500;

interface UntoldChangesDependencies {
  readonly settings: Settings;
  readonly system: System;
  wayChanges(): number;
}

export class UntoldChanges {
  readonly #ports: UntoldChangesDependencies;
  readonly #tellAll: () => void;
  #timer: Timer | undefined;
  /** All times in this class are on the monotonic clock. */
  #watchUntilMs = 0;
  #wayChanges = 0;
  #isDue = false;
  /** The time by which the latest uncertain write will have reached all live owners. */
  #landedAtMs = Number.POSITIVE_INFINITY;

  constructor(ports: UntoldChangesDependencies, tellAll: () => void) {
    this.#ports = ports;
    this.#tellAll = tellAll;
  }

  uncertainWrite(): void {
    this.#watch();
    this.#isDue = true;
    this.#landedAtMs = this.#watchUntilMs;
  }

  /**
   * Watches for routing changes after an expiry was left to another owner. If the owners disagreed
   * about who announces it, one of them will change its routing as their views converge.
   */
  expiryLeftToOthers(): void {
    this.#watch();
  }

  #watch(): void {
    const { system, settings } = this.#ports;
    const forMs = settings.number('request-timeout-ms') + settings.number('peer-silence-ms');
    this.#watchUntilMs = system.clock.monotonicMs() + forMs;
    if (this.#timer !== undefined) return;
    this.#wayChanges = this.#ports.wayChanges();
    this.#timer = system.timers.every(lookMs, () => this.#look());
  }

  #look(): void {
    const wayChanges = this.#ports.wayChanges();
    const nowMs = this.#ports.system.clock.monotonicMs();
    const hasLanded = nowMs >= this.#landedAtMs;
    if (this.#isDue || hasLanded || wayChanges !== this.#wayChanges) this.#tellAll();
    this.#isDue = false;
    this.#wayChanges = wayChanges;
    if (hasLanded) this.#landedAtMs = Number.POSITIVE_INFINITY;
    if (nowMs < this.#watchUntilMs) return;
    this.#timer?.cancel();
    this.#timer = undefined;
  }
}
