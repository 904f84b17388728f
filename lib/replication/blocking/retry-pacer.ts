/**
 * Paces the retries of blocked clients after a failure or a change of coordinator. Thousands may
 * become due at once. Running them together would slow nodes down enough to cause more failures and
 * more retries, so only a few run at a time, in FIFO order.
 */
import type { System, Timer } from '../../base/runtime/interfaces.ts';

export interface RetryingClient {
  readonly keys: readonly unknown[];
}

const stepMs = 20;
/** No further retry starts while the retries in flight cover this many keys. */
export const maxRetryKeysInFlight = 32;
/**
 * A retry that takes longer is presumably waiting for a failed owner, and stops counting toward the
 * limit.
 */
const overdueMs = 200;

export class RetryPacer<T extends RetryingClient> {
  readonly #system: Pick<System, 'clock' | 'timers'>;
  readonly #begin: (client: T) => boolean;
  readonly #due = new Set<T>();
  /** The start time of each retry in flight, on the monotonic clock. */
  readonly #inFlight = new Map<T, number>();
  #timer: Timer | undefined;

  /** `begin` starts a retry, or returns false if it is no longer needed. */
  constructor(system: Pick<System, 'clock' | 'timers'>, begin: (client: T) => boolean) {
    this.#system = system;
    this.#begin = begin;
  }

  get hasRetriesInFlight(): boolean {
    return this.#inFlight.size > 0;
  }

  isDue(client: T): boolean {
    return this.#due.has(client);
  }

  /** Queues a retry. A client that is already queued keeps its position. */
  add(client: T): void {
    this.#due.add(client);
    this.#stepSoon();
  }

  /** Marks the client's retry as finished. */
  finish(client: T): void {
    this.#inFlight.delete(client);
  }

  remove(client: T): void {
    this.#inFlight.delete(client);
    this.#due.delete(client);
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
    let budget = maxRetryKeysInFlight;
    for (const [client, sinceMs] of this.#inFlight) {
      if (nowMs - sinceMs < overdueMs) budget -= client.keys.length;
      else this.#inFlight.delete(client);
    }
    for (const client of this.#due) {
      if (budget <= 0) break;
      this.#due.delete(client);
      if (!this.#begin(client)) continue;
      this.#inFlight.set(client, nowMs);
      budget -= client.keys.length;
    }
    if (this.#due.size > 0) this.#stepSoon();
  }
}
