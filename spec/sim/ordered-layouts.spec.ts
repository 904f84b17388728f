/** Ordered commit while two layouts are active. */

import { expect } from 'chai';
import { SimRing } from './sim-ring.ts';

describe('a strict write during a layout change', () => {
  it('needs a majority of the new owners as well as of the old ones', async () => {
    const directives = { 'quorum-strict': 'yes' };
    const ring = await new SimRing(1, { nodes: 3, machines: 4, directives }).bootstrap();
    const keys = Array.from({ length: 20 }, (_, at) => `key${at}`);
    // A node that forwards a request times out with the coordinator, and may not learn of its refusal.
    const coordinators: number[] = [];
    for (const key of keys) {
      const owners = (await ring.run(0, 'DYN.RING', 'OWNERS', key)) as string[];
      coordinators.push(owners.indexOf('n1') < owners.indexOf('n2') ? 0 : 1);
    }
    void ring.join(3, [0]);
    const isChanging = async () => (await ring.info(0)).get('ring_transition') === '2';
    for (let ms = 0; ms < 5000 && !(await isChanging()); ms += 1) await ring.time.advance(1);
    // n1 and n2 remain, and are a majority of the old owners of every key.
    for (const node of [2, 3]) ring.pause(node);
    await ring.time.advance(3000);
    const replies = await ring.time.run(
      Promise.all(keys.map((key, at) => ring.connect(coordinators[at] ?? 0).send('INCR', key))),
    );

    for (const node of [2, 3]) ring.resume(node);
    await ring.time.advance(60_000);
    expect(await isChanging()).to.equal(false);
    const cases = new Set<boolean>();
    for (const [at, key] of keys.entries()) {
      const owners = (await ring.run(0, 'DYN.RING', 'OWNERS', key)) as string[];
      const hadMajority = owners.includes('n1') && owners.includes('n2');
      cases.add(hadMajority);
      expect(String(replies[at]), key).to.match(hadMajority ? /^1$/ : /^-UNAVAILABLE/);
      expect(await ring.run(0, 'GET', key), key).to.equal(hadMajority ? '1' : null);
    }
    expect([...cases]).to.have.members([true, false]);
  });
});
