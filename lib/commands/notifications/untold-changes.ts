/**
 * Changes that no node may tell the clients that keep what they have read: a write that was
 * answered `-UNCERTAIN`, and an expiry that each owner has left to another one, because they
 * disagreed on which is the first. Their keys are not remembered: the clients drop everything.
 */
import type { System, Timer } from '../../base/runtime/ports.ts';
import type { Settings } from '../settings/settings.ts';

/** Clients drop everything no more often than this. */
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
  /** The instants are by the monotonic clock. */
  #watchUntilMs = 0;
  #wayChanges = 0;
  #isDue = false;
  /** By then the last uncertain write has reached the owners that are there. */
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

  /** Owners that disagree come to agree, so one of them changes its mind afterwards. */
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
