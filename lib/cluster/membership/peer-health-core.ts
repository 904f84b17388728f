/**
 * How this node judges one peer, by what it hears of it while a ping is under way (rule: liveness
 * is advice). Silence is counted in ticks of this node's own loop, not in its clock: while the loop
 * stands still nothing can be heard, and no tick passes.
 *
 *   up      a quarter of `silenceMs` without a sound -> suspect;  anything heard -> up
 *   up      the link is lost -> suspect
 *   any     `silenceMs` without a sound, or no link can be had -> down
 *   down    a ping is answered -> up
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

  /** `heard` grows with whatever arrives; `isAsked`: a ping was under way since the last tick. */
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
