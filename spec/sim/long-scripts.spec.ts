/** Scripts that pass `busy-reply-threshold`. See also spec/wire/busy-scripts.slow.spec.ts. */

import { expect } from 'chai';
import { SimNode } from './sim-node.ts';

describe('a long script', () => {
  // A check reads the clock more than once, and the pause may precede any of those readings.
  for (const pauseAfterMs of [24, 25, 26]) {
    it(`stays in short slices if its process is paused ${pauseAfterMs} ms into one`, async () => {
      const node = new SimNode(93, { 'busy-reply-threshold': '20' });
      const { time } = node;
      // Simulated work takes no time, so each reading of the clock stands for some.
      const work = { totalMs: 0, perReadingMs: 0, pauseAtMs: Number.POSITIVE_INFINITY };
      const system = time.system();
      const monotonicMs = () => {
        work.totalMs += work.perReadingMs;
        return time.nowMs + work.totalMs + (work.totalMs >= work.pauseAtMs ? 2000 : 0);
      };
      time.system = () => ({ ...system, clock: { ...system.clock, monotonicMs } });
      await node.start();

      work.perReadingMs = 1;
      const reply = node.begin(node.session(), 'EVAL', 'while true do end', 0);
      await time.advance(12);
      work.pauseAtMs = work.totalMs + pauseAfterMs;
      await time.advance(20);
      expect(work.totalMs - work.pauseAtMs).to.be.within(0, 1000);
      expect(await node.run('SCRIPT', 'KILL')).to.equal('+OK');
      expect(await time.run(reply)).to.match(/^-ERR Script killed by user/);
    });
  }
});
