/**
 * Tries of waiting clients that no element has called for: after a failure, or because their keys
 * have another owner. Thousands are due in one moment. All at once would make nodes late, which
 * counts as a failure and makes them due again. So a few are under way at a time, in their order.
 */
import type { System, Timer } from '../../base/runtime/ports.ts';

export interface Trier {
  readonly keys: readonly unknown[];
}

const stepMs = 20;
/** No further try begins while those under way have so many keys. */
export const keysUnderWayMax = 32;
/** A try that takes longer waits for an owner that is away, and holds up no other. */
const overdueMs = 200;

export class PacedTries<T extends Trier> {
  readonly #system: Pick<System, 'clock' | 'timers'>;
  readonly #begin: (trier: T) => boolean;
  readonly #due = new Set<T>();
  /** Since when, by the monotonic clock. */
  readonly #underWay = new Map<T, number>();
  #timer: Timer | undefined;

  /** `begin` answers false if no try is needed any more. */
  constructor(system: Pick<System, 'clock' | 'timers'>, begin: (trier: T) => boolean) {
    this.#system = system;
    this.#begin = begin;
  }

  isDue(trier: T): boolean {
    return this.#due.has(trier);
  }

  /** One that is due keeps its place. */
  add(trier: T): void {
    this.#due.add(trier);
    this.#stepSoon();
  }

  /** A try of this client has ended. */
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
