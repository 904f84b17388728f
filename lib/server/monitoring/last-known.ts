import { noop } from '../../base/maybe-promise.ts';
import { type Timers, waitAtMost } from '../../base/runtime/interfaces.ts';

/** Maximum time that a scrape waits for peers. */
export const refreshWaitMs = 100;

/**
 * A value whose source may hang or fail. Metrics matter most at exactly those times, so a scrape
 * falls back to the previous value. At most one refresh is in flight.
 */
export class LastKnown<T> {
  readonly #timers: Timers;
  #value: T | undefined;
  #refreshing: Promise<void> | undefined;

  constructor(timers: Timers) {
    this.#timers = timers;
  }

  /** Resolves to undefined until `read` has succeeded once. */
  async refresh(read: () => Promise<T>): Promise<T | undefined> {
    this.#refreshing ??= read()
      .then((value) => {
        this.#value = value;
      }, noop)
      .finally(() => {
        this.#refreshing = undefined;
      });
    await waitAtMost(this.#timers, refreshWaitMs, this.#refreshing);
    return this.#value;
  }
}
