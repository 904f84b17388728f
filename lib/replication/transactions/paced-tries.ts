/**
 * Paces the retries of blocked clients after a failure or a change of coordinator. Thousands may
 * become due at once. Running them together would slow nodes down enough to cause more failures and
 * more retries, so only a few run at a time, in FIFO order.
 */
import type { System, Timer } from '../../base/runtime/ports.ts';

export interface Trier {
  readonly keys: readonly unknown[];
}

const stepMs = 20;
/** No further retry starts while the retries in flight cover this many keys. */
export const keysUnderWayMax = 32;
/**
 * A retry that takes longer is presumably waiting for a failed owner, and stops counting toward the
 * limit.
 */
const overdueMs = 200;

export class PacedTries<T extends Trier> {
  readonly #system: Pick<System, 'clock' | 'timers'>;
  readonly #begin: (trier: T) => boolean;
  readonly #due = new Set<T>();
  /** The start time of each retry in flight, on the monotonic clock. */
  readonly #underWay = new Map<T, number>();
  #timer: Timer | undefined;

  /** `begin` starts a retry, or returns false if it is no longer needed. */
  constructor(system: Pick<System, 'clock' | 'timers'>, begin: (trier: T) => boolean) {
    this.#system = system;
    this.#begin = begin;
  }

  isDue(trier: T): boolean {
    return this.#due.has(trier);
  }

  /** Queues a retry. A client that is already queued keeps its position. */
  add(trier: T): void {
    this.#due.add(trier);
    this.#stepSoon();
  }

  /** Marks the client's retry as finished. */
  tried(trier: T): void {
    this.#underWay.delete(trier);
  }

  remove(trier: T): void {
    this.#underWay.delete(trier);
    this.#due.delete(trier);
    if (this.#due.size > 0) return;
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  #stepSoon(): void {
    this.#timer ??= this.#system.timers.after(stepMs, () => this.#step());
  }

  #step(): void {
    this.#timer = undefined;
    const nowMs = this.#system.clock.monotonicMs();
    let room = keysUnderWayMax;
    for (const [trier, sinceMs] of this.#underWay) {
      if (nowMs - sinceMs < overdueMs) room -= trier.keys.length;
      else this.#underWay.delete(trier);
    }
    for (const trier of this.#due) {
      if (room <= 0) break;
      this.#due.delete(trier);
      if (!this.#begin(trier)) continue;
      this.#underWay.set(trier, nowMs);
      room -= trier.keys.length;
    }
    if (this.#due.size > 0) this.#stepSoon();
  }
}
