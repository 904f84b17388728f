/** A coordinator whose slot hash never equals those of the other owners (rule: fetched slots). */

import { expect } from 'chai';
import { peerKinds } from '../../lib/cluster/transport/peer-messages.ts';
import { SimRing } from './sim-ring.ts';

/** Leaves a dead row behind, which each owner removes in its own time. */
const churn = `redis.call('HSET', KEYS[1], 'a', 1) redis.call('HINCRBY', KEYS[1], 'b', 1)
  return redis.call('DEL', KEYS[2])`;

describe('a coordinator that returns to a busy slot', () => {
  let ring: SimRing;
  let tag: string;
  let serial = 0;

  const incompleteLoads = async () => Number((await ring.info(0)).get('incomplete_loads'));

  async function keepBusy(ms: number): Promise<void> {
    for (const endMs = ring.time.nowMs + ms; ring.time.nowMs < endMs; serial += 1)
      await ring.run(1, 'EVAL', churn, 2, `${tag}${serial + 1}`, `${tag}${serial}`);
  }

  /** Restarts the coordinator, which misses a write and gets no hint or regular exchange for it. */
  beforeEach(async () => {
    ring = await new SimRing(1, { nodes: 3, directives: { 'hint-quota-bytes': '0' } }).bootstrap();
    await ring.time.advance(6000);
    for (let at = 0, coordinator = ''; coordinator !== 'n1'; at += 1) {
      tag = `{${at}}`;
      [coordinator = ''] = (await ring.run(0, 'DYN.RING', 'OWNERS', tag)) as string[];
    }
    await ring.time.run(ring.stop(0));
    await ring.run(1, 'INCRBY', `${tag}missed`, 10);
    ring.droppedKinds.add(peerKinds.roots);
    await ring.time.run(ring.start(0));
    await ring.time.advance(8000);
  });

  it('fetches the slot, and then reads no quorum', async () => {
    await keepBusy(4000);
    const before = await incompleteLoads();
    expect(before).to.be.above(0);
    await keepBusy(1500);
    expect(await ring.run(0, 'INCR', `${tag}missed`)).to.equal(11);
    expect(await incompleteLoads()).to.equal(before);
  });

  it('keeps reading a quorum if the fetch fails', async () => {
    ring.droppedKinds.add(peerKinds.leafRecords);
    await keepBusy(4000);
    expect(await ring.run(0, 'INCR', `${tag}missed`)).to.equal(11);
  });
});
