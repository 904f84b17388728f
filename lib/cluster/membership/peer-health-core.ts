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
import type { PeerStatus } from '../gossip/member.ts';

export const healthTickMs = 50;

export class PeerHealthCore {
  readonly #downTicks: number;
  #status: PeerStatus = 'down';
  #received = 0;
  #silentTicks = 0;

  constructor(silenceMs: number) {
    this.#downTicks = Math.ceil(silenceMs / healthTickMs);
  }

  get status(): PeerStatus {
    return this.#status;
  }

  /**
   * `received` is a counter that increases with any traffic from the peer. `isPingPending` is true
   * if a ping has been outstanding since the last tick.
   */
  tick(received: number, isPingPending: boolean): void {
    if (received !== this.#received) {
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
