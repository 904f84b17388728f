/**
 * Decides when a peer has been silent for unusually long. Time is counted in ticks, so a pause of
 * this process does not count against the peer.
 */

export const silenceTickMs = 20;
/** Halves the remembered gap in about five seconds. */
const decayPerTick = 0.997;

export class SilenceCore {
  readonly #minTicks: number;
  #received = -1;
  #ticks = 0;
  #longestGap = 0;

  constructor(minSilenceMs: number) {
    this.#minTicks = minSilenceMs / silenceTickMs;
  }

  /**
   * True once the timeout has passed. The timeout grows with the longest recent gap between
   * messages.
   */
  get isSilent(): boolean {
    return this.#ticks >= Math.max(this.#minTicks, 1.5 * this.#longestGap);
  }

  /** `received` increases with any traffic from the peer. An outage does not count as a gap. */
  tick(received: number, isDown: boolean): void {
    const hasTraffic = received !== this.#received;
    this.#longestGap = Math.max(this.#longestGap * decayPerTick, hasTraffic ? this.#ticks : 0);
    this.#ticks = hasTraffic || isDown ? 0 : this.#ticks + 1;
    this.#received = received;
  }
}
