/** Keeps the time of the ring (cluster/membership/ring-clock.ts), and notices when this clock is off. */

import type { Log } from '../../base/runtime/ports.ts';
import type { RingView } from '../../cluster/leadership/ring-view.ts';
import { ClockWatch } from '../../cluster/membership/clock-watch.ts';
import type { RingClock } from '../../cluster/membership/ring-clock.ts';
import type { Refusal } from '../../cluster/membership/standing.ts';
import type { Topology } from '../../cluster/membership/topology.ts';

export class RingTime {
  readonly #clock: RingClock;
  readonly #ring: Pick<RingView, 'others' | 'isDown'>;
  readonly #topology: Pick<Topology, 'isAlone'>;
  readonly #watch: ClockWatch;

  constructor(
    clock: RingClock,
    ring: Pick<RingView, 'others' | 'isDown'>,
    topology: Pick<Topology, 'isAlone'>,
    log: Log,
  ) {
    this.#clock = clock;
    this.#ring = ring;
    this.#topology = topology;
    this.#watch = new ClockWatch(log);
  }

  /** Whether it is known what time the members go by. */
  get isKnown(): boolean {
    return this.#clock.knows(this.#there);
  }

  /** Takes over the time of the ring. */
  begin(): void {
    if (!this.#topology.isAlone) this.#clock.begin(this.#there);
  }

  /** Call it all the time. While no other member answers, the last verdict stays. */
  compare(): void {
    const { isAlone } = this.#topology;
    const there = this.#there;
    if (there.length > 0 || isAlone) this.#watch.look(this.#clock.offsetsMs(there));
    if (isAlone) this.#clock.beAlone();
    else this.#clock.steer(there);
  }

  /** Why this node takes no writes, if its clock is wrong; one that was just set right is right. */
  get refusal(): Refusal | undefined {
    if (this.#watch.refusal !== undefined) this.compare();
    return this.#watch.refusal;
  }

  get #there(): readonly number[] {
    return this.#ring.others.filter((member) => !this.#ring.isDown(member));
  }
}
