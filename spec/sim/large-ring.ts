/** A simulated ring of many complete nodes, and measurements of its failure detection. */

import type { RingView } from '../../lib/cluster/leadership/ring-view.ts';
import { SimRing } from './sim-ring.ts';

/** Long enough for the nodes to stop watching the peers that have just come up. */
const settleMs = 3000;
const limitMs = 30_000;

export class LargeRing {
  readonly ring: SimRing;

  static async start(seed: number, nodes: number): Promise<LargeRing> {
    const ring = await new SimRing(seed, { nodes, directives: { partitions: '1024' } }).bootstrap();
    await ring.time.advance(settleMs);
    return new LargeRing(ring);
  }

  private constructor(ring: SimRing) {
    this.ring = ring;
  }

  /** Returns the peer messages of all kinds, including replies, that a node sends per second. */
  async measureIdleMessages(forMs: number): Promise<number> {
    const { machines, time } = this.ring;
    const count = (): number =>
      machines.reduce((sum, { transport }) => sum + (transport?.sent.messages ?? 0), 0);
    const before = count();
    await time.advance(forMs);
    return (count() - before) / machines.length / (forMs / 1000);
  }

  /** Freezes a node, and returns the time until all others have marked it down. */
  async freeze(victim: number): Promise<number> {
    const { ring } = this;
    const others = ring.present.filter((index) => index !== victim);
    const startMs = ring.time.nowMs;
    ring.pause(victim);
    for (const index of others) {
      // Commands see only a part of the ring view.
      const view = ring.at(index).running.commandDeps.cluster.members as RingView;
      const hasNoticed = (): boolean => view.others.some((member) => view.isDown(member));
      await ring.until(hasNoticed, limitMs, `node ${index} marks node ${victim} down`);
    }
    return ring.time.nowMs - startMs;
  }

  /** Sends one command through each of these nodes at once, and returns the replies. */
  runOnEach(
    nodes: readonly number[],
    words: (node: number) => readonly string[],
  ): Promise<unknown[]> {
    const { ring } = this;
    return ring.time.run(
      Promise.all(nodes.map((node) => ring.begin(node, ring.session(node), ...words(node)))),
    );
  }
}
