import { expect } from 'chai';
import { TimeoutQueue } from '../../../lib/replication/coordinator/common/delay-line.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';

describe('TimeoutQueue', () => {
  const delayMs = 50;
  let time: VirtualTime;
  let line: TimeoutQueue;
  let over: string[];

  beforeEach(() => {
    time = new VirtualTime(1);
    line = new TimeoutQueue(
      time.system(() => true),
      () => delayMs,
    );
    over = [];
  });

  const add = (name: string) => line.add({ onTimeout: () => over.push(name) });

  it('fires entries in order and never early', async () => {
    add('a');
    await time.advance(20);
    add('b');
    await time.advance(25);
    expect(over).to.deep.equal([]);
    await time.advance(15);
    expect(over).to.deep.equal(['a']);
    await time.advance(25);
    expect(over).to.deep.equal(['a', 'b']);
  });

  it('skips cancelled entries at any position, even if they are cancelled twice', async () => {
    const waits = ['a', 'b', 'c', 'd', 'e'].map(add);
    for (const at of [0, 2, 4, 2]) waits[at]?.cancel();
    add('f');
    await time.advance(100);
    expect(over).to.deep.equal(['b', 'd', 'f']);
    waits[1]?.cancel();
    add('g');
    await time.advance(100);
    expect(over).to.deep.equal(['b', 'd', 'f', 'g']);
  });

  it('allows a callback to schedule another timeout', async () => {
    const whose = {
      onTimeout: () => {
        over.push('again');
        if (over.length < 3) line.add(whose);
      },
    };
    line.add(whose);
    await time.advance(500);
    expect(over).to.have.length(3);
  });
});
