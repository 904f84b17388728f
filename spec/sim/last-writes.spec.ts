/** A coordinator that crashes while it appends a write to its commit log. */
import { expect } from 'chai';
import { noop } from '../../lib/base/maybe-promise.ts';
import { SimRing } from './sim-ring.ts';

describe('a write whose coordinator crashes while logging it', () => {
  it('reaches the next coordinator, so that a second LMOVE moves the next item', async () => {
    const ring = await new SimRing(49, { nodes: 3 }).bootstrap();
    const owners = (await ring.run(0, 'DYN.RING', 'OWNERS', '{q}wait')) as readonly string[];
    const [first = 0, other = 0] = owners.map((name) => Number(name.slice(1)) - 1);
    await ring.run(other, 'RPUSH', '{q}wait', 'one', 'two');
    await ring.time.advance(1000);
    const { disk } = ring.at(first);
    const batch = disk.batch.bind(disk);
    disk.batch = (changes, sync) => {
      if (!changes.some(({ key }) => key.includes('{q}active'))) return batch(changes, sync);
      disk.batch = batch;
      // Pause the process so that nothing else runs between the disk write and the crash.
      ring.pause(first);
      return batch(changes, sync);
    };
    const move = ['LMOVE', '{q}wait', '{q}active', 'LEFT', 'RIGHT'];
    ring.begin(other, ring.session(other), ...move).listen(noop, noop);
    await ring.time.advance(50);
    ring.crash(first, 'process');
    await ring.time.advance(2000);
    await ring.run(other, ...move);
    await ring.time.run(ring.start(first));
    await ring.time.advance(5000);
    expect(await ring.run(first, 'LRANGE', '{q}active', 0, -1)).to.deep.equal(['one', 'two']);
  });
});
