/**
 * Keeps ring time synchronized with the other members (cluster/membership/ring-clock.ts) and
 * detects skew of the local clock.
 */

import type { Log } from '../../base/runtime/interfaces.ts';
import type { RingView } from '../../cluster/leadership/ring-view.ts';
import { ClockSkewMonitor } from '../../cluster/membership/clock-skew-monitor.ts';
import type { RingClock } from '../../cluster/membership/ring-clock.ts';
import type { Refusal } from '../../cluster/membership/serving-state.ts';
import type { Topology } from '../../cluster/membership/topology.ts';

export class RingTime {
  readonly #clock: RingClock;
  readonly #ring: Pick<RingView, 'others' | 'isDown'>;
  readonly #topology: Pick<Topology, 'isSingleNode'>;
  readonly #watch: ClockSkewMonitor;

  constructor(
    clock: RingClock,
    ring: Pick<RingView, 'others' | 'isDown'>,
    topology: Pick<Topology, 'isSingleNode'>,
    log: Log,
  ) {
    this.#clock = clock;
    this.#ring = ring;
    this.#topology = topology;
    this.#watch = new ClockSkewMonitor(log);
  }

  /** True once the other members' ring time is known. */
  get isKnown(): boolean {
    return this.#clock.hasPreciseReadings(this.#livePeers);
  }

  /** Adopts the ring time of the live members at startup. */
  initialize(): void {
    if (!this.#topology.isSingleNode) this.#clock.initialize(this.#livePeers);
  }

  /**
   * Checks for clock skew and adjusts the ring clock. Call it periodically. The last skew result
   * stands while no other member is reachable.
   */
  synchronize(): void {
    const { isSingleNode } = this.#topology;
    const livePeers = this.#livePeers;
    if (livePeers.length > 0 || isSingleNode) this.#watch.check(this.#clock.offsetsMs(livePeers));
    if (isSingleNode) this.#clock.useLocalClock();
    else this.#clock.steer(livePeers);
  }

  /**
   * The error for writes while the local clock is skewed. The skew is rechecked first, so a
   * correction takes effect immediately.
   */
  get refusal(): Refusal | undefined {
    if (this.#watch.refusal !== undefined) this.synchronize();
    return this.#watch.refusal;
  }

  get #livePeers(): readonly number[] {
    return this.#ring.others.filter((member) => !this.#ring.isDown(member));
  }
}
