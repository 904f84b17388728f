import { expect } from 'chai';
import { peerKinds } from '../../lib/cluster/transport/peer-messages.ts';
import type { Transport } from '../../lib/cluster/transport/transport.ts';
import { hintsPerStep } from '../../lib/replication/handoff/hint-batches.ts';
import { SimRing } from './sim-ring.ts';

describe('a node that returns', () => {
  const keys = Array.from({ length: 600 }, (_, at) => `key:${at}`);
  let ring: SimRing;
  const field = async (node: number, name: string) => Number((await ring.info(node)).get(name));

  async function incrementAll(count: number, expected: number) {
    for (const key of keys.slice(0, count))
      expect(await ring.run(0, 'INCR', key)).to.equal(expected);
  }

  function onCall(node: number, watched: number, listener: () => void) {
    const transport = ring.at(node).transport as Transport;
    const call = transport.call.bind(transport);
    transport.call = (peer, kind, ...rest) => {
      if (kind === watched) listener();
      return call(peer, kind, ...rest);
    };
  }

  beforeEach(async () => {
    ring = await new SimRing(1, { nodes: 3 }).bootstrap();
    await ring.time.advance(2000);
  });

  it('wins its slots back without losing an election for each', async () => {
    ring.pause(2);
    await ring.time.advance(1500);
    await incrementAll(150, 1);
    ring.resume(2);
    await ring.time.advance(3000);
    await incrementAll(150, 2);
    expect(await field(2, 'ordered_commits')).to.be.above(30);
    expect(await field(2, 'elections_failed')).to.be.at.most(3);
  });

  it('checks its data in a new election after stepping down, even if no peer marked it down', async () => {
    await incrementAll(12, 1);
    await ring.time.advance(500);
    const elections = await field(2, 'slot_elections');
    await incrementAll(12, 2);
    await ring.time.advance(500);
    expect(await field(2, 'slot_elections')).to.equal(elections);
    ring.pause(2);
    await ring.time.advance(650);
    ring.resume(2);
    await ring.time.advance(2000);
    await incrementAll(12, 3);
    expect(await field(2, 'slot_elections'))
      .to.equal(2 * elections)
      .and.be.above(0);
  });

  describe('after a pause', () => {
    const coordinates = async () => (await field(2, 'leadership_term')) % 2 === 1;

    async function pause(ms: number, times = 1) {
      for (let at = 0; at < times; at += 1) {
        ring.pause(2);
        await ring.time.advance(ms);
        ring.resume(2);
        await ring.time.advance(400);
      }
    }

    it('coordinates at once in a ring that has never been used', async () => {
      await pause(1500);
      expect(await coordinates()).to.equal(true);
    });

    it('coordinates once it no longer lags', async () => {
      await incrementAll(12, 1);
      await pause(1500);
      await pause(100, 6);
      await incrementAll(12, 2);
      expect(await coordinates()).to.equal(false);
      await ring.time.advance(1000);
      expect(await coordinates()).to.equal(true);
    });

    it('coordinates after ten seconds although it still lags', async () => {
      await incrementAll(12, 1);
      await pause(1500);
      await pause(100, 18);
      expect(await coordinates()).to.equal(false);
      await pause(100, 3);
      expect(await coordinates()).to.equal(true);
    });

    it('coordinates although it lags if another member fails', async () => {
      await incrementAll(12, 1);
      await pause(1500);
      ring.crash(1, 'process');
      await pause(100, 2);
      expect(await coordinates()).to.equal(true);
      await incrementAll(12, 2);
    });
  });

  it('does not coordinate while its hints are delayed, although it does not lag', async () => {
    await ring.time.run(ring.stop(2));
    await incrementAll(keys.length, 1);
    ring.droppedKinds.add(peerKinds.replicate);
    await ring.time.run(ring.start(2));
    await ring.time.advance(3000);
    expect((await field(2, 'leadership_term')) % 2).to.equal(0);
    await ring.time.advance(8000);
    expect((await field(2, 'leadership_term')) % 2).to.equal(1);
  });

  it('coordinates after a restart once most of its hints have arrived', async () => {
    await ring.time.run(ring.stop(2));
    await incrementAll(keys.length, 1);
    let sent = 0;
    for (const node of [0, 1]) onCall(node, peerKinds.replicate, () => sent++);
    await ring.time.run(ring.start(2));
    for (let at = 0; (await field(2, 'ordered_commits')) === 0; at += 1) {
      expect(at).to.be.below(2000);
      await ring.run(0, 'INCR', `other:${at}`);
    }
    expect(sent).to.be.at.least(keys.length - 2 * hintsPerStep);
  });
});
