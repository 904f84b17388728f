import { expect } from 'chai';
import { Deferred } from '../../../lib/base/maybe-promise.ts';
import { WaitTracker } from '../../../lib/base/runtime/wait-tracker.ts';
import { InFlight } from '../../../lib/cluster/leadership/in-flight.ts';
import { Throttle } from '../../../lib/replication/coordinator/common/throttle.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';

const createThrottle = (max: number): Throttle => {
  return new Throttle(new VirtualTime(1).system().clock, {
    max,
    deadlineMs: () => 500,
    inFlight: new InFlight(),
    longWaits: new WaitTracker(new VirtualTime(1).system().clock),
  });
};

/**
 * Runs 1,000 clients and returns the steady-state concurrency, given latency as a function of
 * concurrency.
 */
async function measureConcurrency(latencyMs: (open: number) => number): Promise<number> {
  const time = new VirtualTime(1);
  const throttle = new Throttle(time.system().clock, {
    max: 500,
    deadlineMs: () => 500,
    inFlight: new InFlight(),
    longWaits: new WaitTracker(new VirtualTime(1).system().clock),
  });
  let open = 0;
  let isStopped = false;
  const operation = (): Deferred<void> => {
    const result = new Deferred<void>();
    open += 1;
    time.timers().after(latencyMs(open), () => {
      open -= 1;
      result.resolve();
    });
    return result;
  };
  const client = async (): Promise<void> => {
    while (!isStopped) await throttle.run(0, operation);
  };
  for (let index = 0; index < 1000; index += 1) void client();
  await time.advance(20_000);
  isStopped = true;
  return open;
}

describe('Throttle', () => {
  it('adapts the concurrency limit to the observed latency', async () => {
    expect(await measureConcurrency(() => 20)).to.equal(500);
    expect(await measureConcurrency(() => 200), 'high but constant latency').to.equal(500);
    expect(await measureConcurrency((open) => 1 + open), 'a busy ring').to.be.within(90, 300);
    expect(await measureConcurrency((open) => 1 + open * 10), 'an overloaded ring').to.equal(32);
  });

  it('starts operations up to the limit and queues the rest in order', async () => {
    const throttle = createThrottle(2);
    const started: string[] = [];
    const work = new Map(['a', 'b', 'c', 'd'].map((name) => [name, new Deferred<string>()]));
    const results = [...work].map(([name, result]) =>
      throttle.run(0, () => {
        started.push(name);
        return result;
      }),
    );
    expect([started, throttle.isFull]).to.deep.equal([['a', 'b'], true]);
    work.get('b')?.resolve('of b');
    expect(started).to.deep.equal(['a', 'b', 'c']);
    work.get('a')?.reject(new Error('a failed'));
    expect(started, 'in the tick in which the failed operation may be rerouted').to.deep.equal([
      'a',
      'b',
      'c',
    ]);
    await Promise.resolve();
    expect(started).to.deep.equal(['a', 'b', 'c', 'd']);
    for (const result of work.values()) result.resolve('later');
    expect(throttle.isFull).to.equal(false);
    expect(await Promise.allSettled(results)).to.deep.include({
      status: 'fulfilled',
      value: 'of b',
    });
  });

  it('frees capacity when an operation returns or throws synchronously', async () => {
    const throttle = createThrottle(1);
    expect(await throttle.run(0, () => 'at once')).to.equal('at once');
    const thrown = throttle.run<string>(0, () => {
      throw new Error('thrown');
    });
    expect(await Promise.resolve(thrown).catch(String)).to.equal('Error: thrown');
    expect(await throttle.run(0, () => 'next')).to.equal('next');
  });

  it('drains a long queue of synchronous operations without overflowing the stack', async () => {
    const throttle = createThrottle(1);
    const first = new Deferred<void>();
    void throttle.run(0, () => first);
    const refused = Array.from({ length: 20_000 }, () =>
      throttle.run<void>(0, () => {
        throw new Error('refused');
      }),
    );
    first.resolve();
    const outcomes = await Promise.allSettled(refused);
    expect(outcomes.every(({ status }) => status === 'rejected')).to.equal(true);
    expect(throttle.isFull).to.equal(false);
  });
});

describe('requeued operations in the throttle', () => {
  it('are admitted in their original order, ahead of new operations', () => {
    const throttle = createThrottle(1);
    const open = new Deferred<void>();
    void throttle.run(0, () => open);
    const order: string[] = [];
    throttle.admission(0).then(() => order.push('new'));
    for (const number of [2, 3, 1])
      throttle.admission(0, number).then(() => order.push(`${number}`));
    open.resolve();
    expect(order).to.deep.equal(['1', '2', '3', 'new']);
  });
});
