import { expect } from 'chai';
import { Deferred } from '../../../lib/base/maybe-promise.ts';
import { SlotLocks } from '../../../lib/replication/coordinator/common/slot-locks.ts';

describe('SlotLocks', () => {
  it('starts an operation immediately when its slot is unlocked', async () => {
    const locks = new SlotLocks();
    expect(locks.whenUnlocked(1, () => 'begun')).to.equal('begun');
    const body = new Deferred<void>();
    const held = locks.withLocks([2], () => body);
    expect(locks.noneLocked).to.equal(false);
    expect(locks.whenUnlocked(1, () => 'begun')).to.equal('begun');
    body.resolve();
    await held;
    expect(locks.noneLocked).to.equal(true);
  });

  it('starts queued operations in order, only after the lock is released', async () => {
    const locks = new SlotLocks();
    const ran: string[] = [];
    const body = new Deferred<void>();
    const held = locks.withLocks([7], () => body);
    for (const name of ['a', 'b', 'c']) void locks.whenUnlocked(7, () => ran.push(name));
    expect(ran).to.deep.equal([]);
    body.resolve();
    await held;
    expect(ran).to.deep.equal(['a', 'b', 'c']);
  });

  it('locks a free slot synchronously, for one holder at a time', () => {
    const locks = new SlotLocks();
    const ran: number[] = [];
    const release = locks.tryLock(7);
    expect(locks.tryLock(7)).to.equal(undefined);
    for (const slot of [7, 8]) void locks.whenUnlocked(slot, () => ran.push(slot));
    expect(ran).to.deep.equal([8]);
    release?.();
    expect([ran, locks.noneLocked]).to.deep.equal([[8, 7], true]);
  });

  it('queues a second lock holder in FIFO order with other operations', async () => {
    const locks = new SlotLocks();
    const ran: string[] = [];
    const [first, second] = [new Deferred<void>(), new Deferred<void>()];
    const firstHeld = locks.withLocks([7], () => first);
    void locks.whenUnlocked(7, () => ran.push('before'));
    const started = new Deferred<void>();
    const secondHeld = locks.withLocks([7], () => {
      ran.push('second');
      started.resolve();
      return second;
    });
    void locks.whenUnlocked(7, () => ran.push('after'));
    first.resolve();
    await firstHeld;
    await started;
    expect(ran).to.deep.equal(['before', 'second']);
    second.resolve();
    await secondHeld;
    expect(ran).to.deep.equal(['before', 'second', 'after']);
  });

  it('does not deadlock when two holders request the same slots in different orders', async () => {
    const locks = new SlotLocks();
    const order: string[] = [];
    const both = [
      locks.withLocks([3, 1, 2], () => order.push('first')),
      locks.withLocks([2, 3, 1, 1], () => order.push('second')),
    ];
    await Promise.all(both);
    expect(order).to.deep.equal(['first', 'second']);
    expect(locks.noneLocked).to.equal(true);
  });

  it('runs a keyspace-wide operation once all current locks are released', async () => {
    const locks = new SlotLocks();
    const body = new Deferred<void>();
    void locks.withLocks([1, 2], () => body);
    let ran = false;
    const passed = locks.whenAllUnlocked(() => {
      ran = true;
    });
    expect(ran).to.equal(false);
    body.resolve();
    await passed;
    expect(ran).to.equal(true);
  });

  it('releases the locks when the body throws, and fails only the holder', async () => {
    const locks = new SlotLocks();
    const failed = locks.withLocks<void>([1], () => {
      throw new Error('in the body');
    });
    expect(await failed.then(undefined, String)).to.equal('Error: in the body');
    expect(locks.whenUnlocked(1, () => 'begun')).to.equal('begun');
  });
});
