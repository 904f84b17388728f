import { expect } from 'chai';
import { TimeoutQueue } from '../../../lib/replication/messaging/timeout-queue.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';

describe('TimeoutQueue', () => {
  const delayMs = 50;
  let time: VirtualTime;
  let queue: TimeoutQueue;
  let fired: string[];

  beforeEach(() => {
    time = new VirtualTime(1);
    queue = new TimeoutQueue(
      time.system(() => true),
      () => delayMs,
    );
    fired = [];
  });

  const add = (name: string) => queue.add({ onTimeout: () => fired.push(name) });

  it('fires entries in order and never early', async () => {
    add('a');
    await time.advance(20);
    add('b');
    await time.advance(25);
    expect(fired).to.deep.equal([]);
    await time.advance(15);
    expect(fired).to.deep.equal(['a']);
    await time.advance(25);
    expect(fired).to.deep.equal(['a', 'b']);
  });

  it('skips cancelled entries at any position, even if they are cancelled twice', async () => {
    const entries = ['a', 'b', 'c', 'd', 'e'].map(add);
    for (const at of [0, 2, 4, 2]) entries[at]?.cancel();
    add('f');
    await time.advance(100);
    expect(fired).to.deep.equal(['b', 'd', 'f']);
    entries[1]?.cancel();
    add('g');
    await time.advance(100);
    expect(fired).to.deep.equal(['b', 'd', 'f', 'g']);
  });

  it('wakes once for an entry, and earlier for one that is due sooner', async () => {
    add('late');
    queue.add({ onTimeout: () => fired.push('soon') }, time.nowMs - 30);
    await time.advance(20);
    expect(fired).to.deep.equal(['soon']);
    await time.advance(500);
    expect(fired).to.deep.equal(['soon', 'late']);
    expect(time.eventsRun).to.equal(2);
  });

  it('allows a callback to schedule another timeout', async () => {
    const listener = {
      onTimeout: () => {
        fired.push('again');
        if (fired.length < 3) queue.add(listener);
      },
    };
    queue.add(listener);
    await time.advance(500);
    expect(fired).to.have.length(3);
  });
});
