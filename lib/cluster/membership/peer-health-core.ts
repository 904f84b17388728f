/**
 * The failure detector's state machine for one peer, driven by the traffic received while a ping is
 * outstanding (rule: ownership ignores liveness). Silence is counted in timer ticks rather than elapsed
 * time, so a local process pause does not count against the peer.
 *
 *   up       silent for a quarter of `silenceMs`, or link lost  -> suspect
 *   suspect  any traffic                                        -> up
 *   any      silent for `silenceMs`, or cannot reconnect        -> down
 *   down     a ping is answered                                 -> up
 */
import type { Verdict } from '../gossip/member.ts';

export const tickMs = 50;

export class PeerHealthCore {
  readonly #downTicks: number;
  #verdict: Verdict = 'down';
  #heard = 0;
  #silentTicks = 0;

  constructor(silenceMs: number) {
    this.#downTicks = Math.ceil(silenceMs / tickMs);
  }

  get verdict(): Verdict {
    return this.#verdict;
  }

  /**
   * `received` is a counter that increases with any traffic from the peer. `isPingPending` is true
   * if a ping has been outstanding since the last tick.
   */
  tick(heard: number, isAsked: boolean): void {
    if (heard !== this.#heard) {
      this.#heard = heard;
      this.#silentTicks = 0;
      if (this.#verdict === 'suspect') this.#verdict = 'up';
      return;
    }
    if (!isAsked) return;
    this.#silentTicks += 1;
    if (this.#silentTicks >= this.#downTicks) this.#verdict = 'down';
    else if (4 * this.#silentTicks >= this.#downTicks && this.#verdict === 'up') {
      this.#verdict = 'suspect';
    }
  }

  answered(): void {
    this.#silentTicks = 0;
    this.#verdict = 'up';
  }

  lost(): void {
    this.#silentTicks = 0;
    if (this.#verdict === 'up') this.#verdict = 'suspect';
  }

  unreachable(): void {
    this.#silentTicks = 0;
    this.#verdict = 'down';
  }
}
