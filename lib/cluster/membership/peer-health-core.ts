/**
 * The failure detector's state machine for one peer, driven by the traffic received while a ping is
 * outstanding (rule: ownership ignores liveness). Silence is counted in timer ticks rather than elapsed
 * time, so a local process pause does not count against the peer.
 *
 *   up       silent for a quarter of `silenceMs`, or link lost  -> suspect
 *   suspect  any traffic                                        -> up
 *   any      silent for `silenceMs`, or cannot reconnect        -> down
 *   down     a ping is answered                                 -> up
 *
 * Independently of these states, a peer is `silent` after an unusually long gap in its traffic.
 */
import type { PeerStatus } from '../gossip/member.ts';

export const healthTickMs = 25;
/** Halves the remembered gap in about five seconds. */
const gapDecayPerTick = 0.9965;

export class PeerHealthCore {
  readonly #downTicks: number;
  #status: PeerStatus = 'down';
  #received = 0;
  #silentTicks = 0;
  /** Like `#silentTicks`, but counts whenever the peer is watched, even without an outstanding ping. */
  #gapTicks = 0;
  #longestGapTicks = 0;

  constructor(silenceMs: number) {
    this.#downTicks = Math.ceil(silenceMs / healthTickMs);
  }

  get status(): PeerStatus {
    return this.#status;
  }

  /**
   * True after a quarter of `silenceMs` without traffic, or 1.5 times the longest recent gap if that
   * is more. This is a fast guess for callers that can afford to be wrong.
   */
  get isSilent(): boolean {
    return this.#gapTicks >= Math.max(this.#downTicks / 4, 1.5 * this.#longestGapTicks);
  }

  /** True if the peer's health is in doubt until it answers a ping. */
  get isInDoubt(): boolean {
    return this.#status !== 'up' || this.#silentTicks > 0;
  }

  /** How long the peer has been watched without any traffic, in whole ticks. 0 if it is down. */
  get gapMs(): number {
    return this.#gapTicks * healthTickMs;
  }

  /**
   * `received` is a counter that increases with any traffic from the peer. `isPingPending` is true
   * if a ping has been outstanding since the last tick. A peer that `isBusy` has announced its
   * silence. Only a peer that `isWatched` is expected to send anything.
   */
  tick(received: number, isPingPending: boolean, isBusy = false, isWatched = true): void {
    const isHeard = isBusy || received !== this.#received;
    const gapTicks = isHeard ? this.#gapTicks : 0;
    this.#longestGapTicks = Math.max(this.#longestGapTicks * gapDecayPerTick, gapTicks);
    // An outage does not count as a gap.
    this.#gapTicks = isHeard || !isWatched || this.#status === 'down' ? 0 : this.#gapTicks + 1;
    if (isHeard) {
      this.#received = received;
      this.#silentTicks = 0;
      if (this.#status === 'suspect') this.#status = 'up';
      return;
    }
    if (!isPingPending) return;
    this.#silentTicks += 1;
    if (this.#silentTicks >= this.#downTicks) this.#status = 'down';
    else if (4 * this.#silentTicks >= this.#downTicks && this.#status === 'up') {
      this.#status = 'suspect';
    }
  }

  onPingReply(): void {
    this.#silentTicks = 0;
    this.#status = 'up';
  }

  onLinkLost(): void {
    this.#silentTicks = 0;
    if (this.#status === 'up') this.#status = 'suspect';
  }

  onUnreachable(): void {
    this.#silentTicks = 0;
    this.#status = 'down';
  }
}
