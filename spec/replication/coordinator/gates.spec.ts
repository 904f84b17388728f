import { expect } from 'chai';
import { Deferred } from '../../../lib/base/later.ts';
import { SlotLocks } from '../../../lib/replication/coordinator/common/gates.ts';

describe('SlotLocks', () => {
  it('starts an operation immediately when its slot is unlocked', async () => {
    const gates = new SlotLocks();
    expect(gates.whenUnlocked(1, () => 'begun')).to.equal('begun');
    const body = new Deferred<void>();
    const held = gates.withLocks([2], () => body);
    expect(gates.noneLocked).to.equal(false);
    expect(gates.whenUnlocked(1, () => 'begun')).to.equal('begun');
    body.resolve();
    await held;
    expect(gates.noneLocked).to.equal(true);
  });

  it('starts queued operations in order, only after the lock is released', async () => {
    const gates = new SlotLocks();
    const begun: string[] = [];
    const body = new Deferred<void>();
    const held = gates.withLocks([7], () => body);
    for (const name of ['a', 'b', 'c']) void gates.whenUnlocked(7, () => begun.push(name));
    expect(begun).to.deep.equal([]);
    body.resolve();
    await held;
    expect(begun).to.deep.equal(['a', 'b', 'c']);
  });

  it('locks a free slot synchronously, for one holder at a time', () => {
    const gates = new SlotLocks();
    const begun: number[] = [];
    const letGo = gates.tryLock(7);
    expect(gates.tryLock(7)).to.equal(undefined);
    for (const slot of [7, 8]) void gates.whenUnlocked(slot, () => begun.push(slot));
    expect(begun).to.deep.equal([8]);
    letGo?.();
    expect([begun, gates.noneLocked]).to.deep.equal([[8, 7], true]);
  });

  it('queues a second lock holder in FIFO order with other operations', async () => {
    const gates = new SlotLocks();
    const begun: string[] = [];
    const [first, second] = [new Deferred<void>(), new Deferred<void>()];
    const firstHeld = gates.withLocks([7], () => first);
    void gates.whenUnlocked(7, () => begun.push('before'));
    const started = new Deferred<void>();
    const secondHeld = gates.withLocks([7], () => {
      begun.push('second');
      started.resolve();
      return second;
    });
    void gates.whenUnlocked(7, () => begun.push('after'));
    first.resolve();
    await firstHeld;
    await started;
    expect(begun).to.deep.equal(['before', 'second']);
    second.resolve();
    await secondHeld;
    expect(begun).to.deep.equal(['before', 'second', 'after']);
  });

  it('does not deadlock when two holders request the same slots in different orders', async () => {
    const gates = new SlotLocks();
    const order: string[] = [];
    const both = [
      gates.withLocks([3, 1, 2], () => order.push('first')),
      gates.withLocks([2, 3, 1, 1], () => order.push('second')),
    ];
    await Promise.all(both);
    expect(order).to.deep.equal(['first', 'second']);
    expect(gates.noneLocked).to.equal(true);
  });

  it('runs a keyspace-wide operation once all current locks are released', async () => {
    const gates = new SlotLocks();
    const body = new Deferred<void>();
    void gates.withLocks([1, 2], () => body);
    let begun = false;
    const passed = gates.whenAllUnlocked(() => {
      begun = true;
    });
    expect(begun).to.equal(false);
    body.resolve();
    await passed;
    expect(begun).to.equal(true);
  });

  it('releases the locks when the body throws, and fails only the holder', async () => {
    const gates = new SlotLocks();
    const failed = gates.withLocks<void>([1], () => {
      throw new Error('in the body');
    });
    expect(await failed.then(undefined, String)).to.equal('Error: in the body');
    expect(gates.whenUnlocked(1, () => 'begun')).to.equal('begun');
  });
});
