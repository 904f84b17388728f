/** Flushes while members are unreachable (rule: flush by timestamp). */

import { expect } from 'chai';
import { SimRing } from './sim-ring.ts';
import { SplitRing } from './split-ring.ts';

const refused = /^-UNAVAILABLE need \d replicas, \d reachable; nothing was flushed/;

describe('a flush', () => {
  for (const strict of ['no', 'yes']) {
    it(`is refused on both sides of a partition of two against three (strict: ${strict})`, async () => {
      const split = await SplitRing.start(1, { 'quorum-strict': strict });
      const key = await split.newKey(0);
      await split.majority(`SET ${key} 1000`);
      split.cut();
      // The first attempt precedes the detection of the failure.
      for (const commands of [['FLUSHDB'], ['FLUSHALL'], ['MULTI', 'FLUSHDB', 'EXEC']]) {
        expect(`${await split.minority(...commands)}`).to.match(refused);
        expect(`${await split.majority(...commands)}`).to.match(refused);
      }
      expect(await split.majority(`INCR ${key}`)).to.equal(1001);
      split.reconnect();
      await split.ring.untilAllConnected();
      expect(await split.minority(`GET ${key}`)).to.equal('1001');
    });

    it(`reaches a coordinator behind a broken link before it returns (strict: ${strict})`, async () => {
      const ring = await new SimRing(2, {
        nodes: 3,
        directives: { 'quorum-strict': strict },
      }).bootstrap();
      const [coordinator = 0, flusher = 0] = (
        (await ring.run(0, 'DYN.RING', 'OWNERS', 'k')) as string[]
      ).map((name) => Number(name.slice(1)) - 1);
      ring.cut(coordinator, flusher);
      ring.cut(flusher, coordinator);
      await ring.time.advance(3000);
      for (let round = 0; round < 5; round += 1) {
        await ring.run(coordinator, 'INCRBY', 'k', 1000);
        expect(await ring.run(flusher, 'FLUSHDB')).to.equal('+OK');
        expect(await ring.run(coordinator, 'INCR', 'k')).to.equal(1);
        await ring.time.advance(530);
        expect(await ring.run(flusher, 'GET', 'k')).to.equal('1');
      }
    });
  }

  it('succeeds with one member down, unless one member can accept writes', async () => {
    for (const [quorum, reply] of [
      ['3 2 2', /^\+OK$/],
      ['3 1 1', /^-UNAVAILABLE need 5 replicas, 4 reachable; .* Start or remove n5$/],
    ] as const) {
      const ring = await new SimRing(3, { nodes: 5, directives: { quorum } }).bootstrap();
      ring.crash(4, 'process');
      await ring.time.advance(2000);
      expect(await ring.run(0, 'FLUSHALL')).to.match(reply);
    }
  });
});
