/** Clients that keep what they have read, while news between nodes is lost. */
import { expect } from 'chai';
import { pubsubKinds } from '../../lib/cluster/pubsub/peer-kinds.ts';
import { peerKinds } from '../../lib/replication/coordinator/common/peer-kinds.ts';
import { SimRing } from './sim-ring.ts';

/** The client is at node 0. Each way changes the key at `owner` so that no news of it arrives. */
const losses: {
  readonly [way: string]: (ring: SimRing, owner: number, change: () => Promise<void>) => unknown;
} = {
  'its node has stood still until the links broke': async (ring, _, change) => {
    ring.pause(0);
    await ring.time.advance(8000);
    await change();
    ring.resume(0);
  },
  'its node was cut off': async (ring, _, change) => {
    const mend = ring.split();
    await ring.time.advance(8000);
    await change();
    mend();
  },
  'the message has failed': async (ring, _, change) => {
    ring.withheld.add(pubsubKinds.publish);
    await change();
    await ring.time.advance(1000);
    ring.withheld.clear();
  },
  'the node that made it has died': async (ring, owner, change) => {
    ring.withheld.add(pubsubKinds.publish);
    await change();
    ring.crash(owner, 'process');
  },
};

describe('a client that keeps what it has read', () => {
  async function ringWithCache() {
    const ring = await new SimRing(11, { nodes: 3 }).found();
    const session = ring.session(0);
    const ask = (...words: string[]) => ring.time.run(ring.begin(0, session, ...words));
    await ask('HELLO', '3');
    await ask('CLIENT', 'TRACKING', 'ON');
    return { ring, ask, told: () => ring.at(0).messagesTo(session) };
  }

  async function keyOf(ring: SimRing, owner: number): Promise<string> {
    for (let at = 0; at < 100; at += 1) {
      const [first] = (await ring.run(0, 'DYN.RING', 'OWNERS', `key ${at}`)) as readonly string[];
      if (first === `n${owner + 1}`) return `key ${at}`;
    }
    return expect.fail('the node is the first owner of no key');
  }

  for (const [way, lose] of Object.entries(losses)) {
    it(`is told to drop everything behind a change if ${way}`, async () => {
      const { ring, ask, told } = await ringWithCache();
      const key = await keyOf(ring, 1);
      await ask('GET', key);
      let toldBefore = 0;
      await lose(ring, 1, async () => {
        expect(await ring.run(1, 'SET', key, 'new')).to.equal('+OK');
        toldBefore = told().length;
      });
      await ring.time.advance(10_000);
      expect(told().slice(toldBefore)).to.deep.include(['invalidate', null]);
    });
  }

  it('is told of every key that expires while its first owner stands still', async () => {
    const { ring, ask, told } = await ringWithCache();
    const key = await keyOf(ring, 2);
    await ring.run(1, 'SET', key, 'old', 'PX', 1000);
    await ring.time.advance(900);
    expect(await ask('GET', key)).to.equal('old');
    const toldBefore = told().length;
    ring.pause(2);
    await ring.time.advance(1500);
    ring.resume(2);
    await ring.time.advance(10_000);
    expect(told().slice(toldBefore)).to.not.deep.equal([]);
  });

  it('is told to drop everything behind an uncertain write, and once more later', async () => {
    const { ring, told } = await ringWithCache();
    const key = await keyOf(ring, 1);
    ring.withheld.add(peerKinds.replicate).add(peerKinds.replicateAll).add(peerKinds.hint);
    expect(await ring.run(1, 'SET', key, 'new')).to.match(/^-UNCERTAIN/);
    ring.withheld.clear();
    await ring.time.advance(1000);
    expect(told()).to.deep.equal([['invalidate', null]]);
    await ring.time.advance(30_000);
    expect(told()).to.deep.equal(Array(2).fill(['invalidate', null]));
  });

  it('keeps it while nothing fails', async () => {
    const { ring, ask, told } = await ringWithCache();
    await ask('GET', 'key');
    await ring.run(1, 'SET', 'other', 1, 'PX', 100);
    await ring.time.advance(30_000);
    expect(told()).to.deep.equal([]);
  });
});
