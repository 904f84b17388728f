/** Client-side caching when invalidation messages between nodes are lost. */

import { expect } from 'chai';
import { peerKinds } from '../../lib/cluster/transport/peer-messages.ts';
import { SimRing } from './sim-ring.ts';

/** Ways to change a key at `owner` so that the invalidation never reaches the client on node 0. */
const losses: {
  readonly [scenario: string]: (
    ring: SimRing,
    owner: number,
    change: () => Promise<void>,
  ) => unknown;
} = {
  "the client's node was paused until its links dropped": async (ring, _, change) => {
    ring.pause(0);
    await ring.time.advance(8000);
    await change();
    ring.resume(0);
  },
  "the client's node was partitioned": async (ring, _, change) => {
    const heal = ring.isolateFirstNode();
    await ring.time.advance(8000);
    await change();
    heal();
  },
  'the invalidation message was lost': async (ring, _, change) => {
    ring.droppedKinds.add(peerKinds.publish);
    await change();
    await ring.time.advance(1000);
    ring.droppedKinds.clear();
  },
  'the coordinator crashed': async (ring, owner, change) => {
    ring.droppedKinds.add(peerKinds.publish);
    await change();
    ring.crash(owner, 'process');
  },
};

describe('client-side caching in a ring', () => {
  async function ringWithCache() {
    const ring = await new SimRing(11, { nodes: 3 }).bootstrap();
    const session = ring.session(0);
    const send = (...words: string[]) => ring.time.run(ring.begin(0, session, ...words));
    await send('HELLO', '3');
    await send('CLIENT', 'TRACKING', 'ON');
    return { ring, send, pushes: () => ring.at(0).messagesTo(session) };
  }

  async function keyOf(ring: SimRing, owner: number): Promise<string> {
    for (let at = 0; at < 100; at += 1) {
      const [first] = (await ring.run(0, 'DYN.RING', 'OWNERS', `key ${at}`)) as readonly string[];
      if (first === `n${owner + 1}`) return `key ${at}`;
    }
    return expect.fail('the node is not the preferred coordinator of any candidate key');
  }

  for (const [scenario, lose] of Object.entries(losses)) {
    it(`invalidates the whole cache after a write if ${scenario}`, async () => {
      const { ring, send, pushes } = await ringWithCache();
      const key = await keyOf(ring, 1);
      await send('GET', key);
      let pushesBefore = 0;
      await lose(ring, 1, async () => {
        expect(await ring.run(1, 'SET', key, 'new')).to.equal('+OK');
        pushesBefore = pushes().length;
      });
      await ring.time.advance(10_000);
      expect(pushes().slice(pushesBefore)).to.deep.include(['invalidate', null]);
    });
  }

  it('sends an invalidation when a key expires while its coordinator is paused', async () => {
    const { ring, send, pushes } = await ringWithCache();
    const key = await keyOf(ring, 2);
    await ring.run(1, 'SET', key, 'old', 'PX', 1000);
    await ring.time.advance(900);
    expect(await send('GET', key)).to.equal('old');
    const pushesBefore = pushes().length;
    ring.pause(2);
    await ring.time.advance(1500);
    ring.resume(2);
    await ring.time.advance(10_000);
    expect(pushes().slice(pushesBefore)).to.not.deep.equal([]);
  });

  it('invalidates the whole cache after an uncertain write, and again later', async () => {
    const { ring, pushes } = await ringWithCache();
    const key = await keyOf(ring, 1);
    // The first write wins the ballot, so that the second is sent whether or not it is fenced.
    await ring.run(1, 'DEL', key);
    ring.droppedKinds
      .add(peerKinds.replicate)
      .add(peerKinds.commit)
      .add(peerKinds.hint)
      .add(peerKinds.consensus);
    expect(await ring.run(1, 'SET', key, 'new')).to.match(/^-UNCERTAIN/);
    ring.droppedKinds.clear();
    await ring.time.advance(1000);
    expect(pushes()).to.deep.equal([['invalidate', null]]);
    await ring.time.advance(30_000);
    expect(pushes()).to.deep.equal(Array(2).fill(['invalidate', null]));
  });

  it('sends no invalidation for an unchanged key in a healthy ring', async () => {
    const { ring, send, pushes } = await ringWithCache();
    await send('GET', 'key');
    await ring.run(1, 'SET', 'other', 1, 'PX', 100);
    await ring.time.advance(30_000);
    expect(pushes()).to.deep.equal([]);
  });
});
