import { expect } from 'chai';
import { DigestReads } from '../../../lib/replication/coordinator/reads/digest-reads.ts';
import { RingCoordinator } from '../../../lib/replication/coordinator/ring-coordinator.ts';
import { type SmallNode, SmallWorld } from './small-world.ts';

const key = Buffer.from('k');
const set = { kind: 'set', bytes: Buffer.from('new'), expireAtMs: 0 } as const;
const increment = { kind: 'increment', by: 1n } as const;

describe('RingCoordinator', () => {
  for (const [what, update] of [
    ['a plain SET', set],
    ['an increment', increment],
  ] as const) {
    it(`delays ${what} while the coordinator is about to step down`, async () => {
      const world = await SmallWorld.of(1, 'abc');
      const { slot } = world.node('a').parts.locator.locate(0, key);
      const decides = ({ parts: { ring } }: SmallNode) => ring.coordinatorOf(slot) === ring.self;
      const { parts, operations } = [...world.nodes.values()].find(decides) as SmallNode;
      Object.assign(parts.leadership, { isChanging: true });
      const here = new RingCoordinator(parts, operations, new DigestReads(parts), {
        isBatched: false,
      });
      const written = Promise.resolve(here.update(0, key, update));
      await world.time.advance(100);
      const place = parts.locator.locate(0, key);
      expect((await world.wholeOf(place)).siblings).to.have.length(0);
      Object.assign(parts.leadership, { isChanging: false });
      await world.time.run(written);
      expect((await world.wholeOf(place)).siblings).to.have.length(1);
      await world.end();
    });
  }
});
