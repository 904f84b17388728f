import { expect } from 'chai';
import { Deferred } from '../../../lib/base/maybe-promise.ts';
import { KeyQueue } from '../../../lib/storage/replica/rows/key-queue.ts';

describe('KeyQueue', () => {
  it('runs an operation synchronously when its key is not locked', () => {
    const queue = new KeyQueue();
    expect(queue.run('a', () => 1)).to.equal(1);
    expect(queue.idle).to.equal(true);
  });

  it('queues operations on a locked key in order without blocking other keys', async () => {
    const queue = new KeyQueue();
    const order: string[] = [];
    const disk = new Deferred<string>();
    const first = queue.run('a', () => disk.then((text) => order.push(text)));
    const second = queue.run('a', () => order.push('second'));
    const other = queue.run('b', () => order.push('other key'));
    const third = queue.run('a', () => order.push('third'));
    expect(order).to.deep.equal(['other key']);
    disk.resolve('first');
    await Promise.all([first, second, third, other]);
    expect(order).to.deep.equal(['other key', 'first', 'second', 'third']);
    expect(queue.idle).to.equal(true);
  });

  it('loses no update among 100 concurrent asynchronous increments', async () => {
    const queue = new KeyQueue();
    let stored = 0;
    const read = (): Promise<number> => Promise.resolve(stored);
    const increment = (): PromiseLike<void> =>
      read().then((value) => {
        stored = value + 1;
      });
    await Promise.all(Array.from({ length: 100 }, () => queue.run('a', increment)));
    expect(stored).to.equal(100);
  });

  it('releases the key when an operation rejects or throws', async () => {
    const queue = new KeyQueue();
    const disk = new Deferred<void>();
    const failed = queue.run('a', () => disk);
    const thrown = queue.run('a', () => {
      throw new Error('thrown');
    });
    const fine = queue.run('a', () => 'fine');
    disk.reject(new Error('failed'));
    const outcomes = await Promise.allSettled([failed, thrown, fine]);
    expect(outcomes.map(({ status }) => status)).to.deep.equal([
      'rejected',
      'rejected',
      'fulfilled',
    ]);
    expect(queue.idle).to.equal(true);
  });

  it('drains 100,000 queued operations without overflowing the stack', async () => {
    const queue = new KeyQueue();
    const disk = new Deferred<void>();
    const steps = 100_000;
    let count = 0;
    const held = queue.run('a', () => disk);
    const last = Array.from({ length: steps }, () => queue.run('a', () => ++count)).at(-1);
    disk.resolve();
    await held;
    expect(await last).to.equal(steps);
  });

  it('resolves settled() after all earlier operations without waiting for later ones', async () => {
    const queue = new KeyQueue();
    expect(queue.settled()).to.equal(undefined);
    const [a, b, late] = [new Deferred<void>(), new Deferred<void>(), new Deferred<void>()];
    const order: string[] = [];
    const steps = [
      queue.run('a', () => a),
      queue.run('a', () => b.then(() => order.push('second of a'))),
      queue.run('b', () => b),
    ];
    const settled = queue.settled();
    const marked = Promise.resolve(settled).then(() => order.push('settled'));
    steps.push(queue.run('a', () => late));
    a.resolve();
    await new Promise(setImmediate);
    expect(order).to.deep.equal([]);
    b.resolve();
    await marked;
    expect(order).to.deep.equal(['second of a', 'settled']);
    expect(queue.idle).to.equal(false);
    late.resolve();
    await Promise.all(steps);
    expect(queue.idle).to.equal(true);
  });

  it('resolves settled() even when an operation fails', async () => {
    const queue = new KeyQueue();
    const disk = new Deferred<void>();
    const held = Promise.resolve(queue.run('a', () => disk)).catch(() => 'failed');
    const settled = queue.settled();
    disk.reject(new Error('failed'));
    await settled;
    expect(await held).to.equal('failed');
  });
});
