import { expect } from 'chai';
import { sleepFor } from '../../lib/base/runtime/interfaces.ts';
import { SimRing } from './sim-ring.ts';

describe('a fenced write with appendfsync always', () => {
  /** Returns the shortest virtual time that the coordinator takes for an increment. */
  async function measureWrite({ syncMs = 0, roundTripMs = 0 }) {
    const directives = { appendfsync: 'always' };
    const ring = await new SimRing(1, { nodes: 3, directives }).bootstrap();
    for (const node of ring.present) {
      const { disk, host } = ring.at(node);
      const batch = disk.batch.bind(disk);
      disk.batch = async (changes, sync) => {
        if (sync) await sleepFor(ring.time.timers(), syncMs);
        return batch(changes, sync);
      };
      ring.network.setExtraLatency(host, roundTripMs / 4);
    }
    await ring.time.advance(5000);
    const durationsMs: number[] = [];
    for (let count = 1; count <= 12; count += 1) {
      const startMs = ring.time.nowMs;
      expect(await ring.run(count % 3, 'INCR', 'k')).to.equal(count);
      durationsMs.push(ring.time.nowMs - startMs);
      await ring.time.advance(1000);
    }
    return Math.min(...durationsMs);
  }

  it('waits for two syncs in a row if they are slower than the network', async () => {
    expect(Math.floor((await measureWrite({ syncMs: 50 })) / 50)).to.equal(2);
  });

  it('takes one round trip if the network is slower than a sync', async () => {
    expect(Math.floor((await measureWrite({ roundTripMs: 60 })) / 60)).to.equal(1);
  });
});
