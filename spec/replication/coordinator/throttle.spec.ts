import { expect } from 'chai';
import { Deferred } from '../../../lib/base/later.ts';
import { WaitTracker } from '../../../lib/base/runtime/long-waits.ts';
import { InFlight } from '../../../lib/cluster/leadership/under-way.ts';
import { Throttle } from '../../../lib/replication/coordinator/common/throttle.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';

const of = (max: number): Throttle => {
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
async function openWith(millisOf: (open: number) => number): Promise<number> {
  const time = new VirtualTime(1);
  const throttle = new Throttle(time.system().clock, {
    max: 500,
    deadlineMs: () => 500,
    inFlight: new InFlight(),
    longWaits: new WaitTracker(new VirtualTime(1).system().clock),
  });
  let open = 0;
  let isOver = false;
  const operation = (): Deferred<void> => {
    const answer = new Deferred<void>();
    open += 1;
    time.timers().after(millisOf(open), () => {
      open -= 1;
      answer.resolve();
    });
    return answer;
  };
  const client = async (): Promise<void> => {
    while (!isOver) await throttle.run(0, operation);
  };
  for (let index = 0; index < 1000; index += 1) void client();
  await time.advance(20_000);
  isOver = true;
  return open;
}

describe('Throttle', () => {
  it('adapts the concurrency limit to the observed latency', async () => {
    expect(await openWith(() => 20)).to.equal(500);
    expect(await openWith(() => 200), 'high but constant latency').to.equal(500);
    expect(await openWith((open) => 1 + open), 'a busy ring').to.be.within(90, 300);
    expect(await openWith((open) => 1 + open * 10), 'an overloaded ring').to.equal(32);
  });

  it('starts operations up to the limit and queues the rest in order', async () => {
    const throttle = of(2);
    const begun: string[] = [];
    const work = new Map(['a', 'b', 'c', 'd'].map((name) => [name, new Deferred<string>()]));
    const answers = [...work].map(([name, answer]) =>
      throttle.run(0, () => {
        begun.push(name);
        return answer;
      }),
    );
    expect([begun, throttle.isFull]).to.deep.equal([['a', 'b'], true]);
    work.get('b')?.resolve('of b');
    expect(begun).to.deep.equal(['a', 'b', 'c']);
    work.get('a')?.reject(new Error('a failed'));
    expect(begun, 'in the tick in which the failed operation may be rerouted').to.deep.equal([
      'a',
      'b',
      'c',
    ]);
    await Promise.resolve();
    expect(begun).to.deep.equal(['a', 'b', 'c', 'd']);
    for (const answer of work.values()) answer.resolve('later');
    expect(throttle.isFull).to.equal(false);
    expect(await Promise.allSettled(answers)).to.deep.include({
      status: 'fulfilled',
      value: 'of b',
    });
  });

  it('frees capacity when an operation returns or throws synchronously', async () => {
    const throttle = of(1);
    expect(await throttle.run(0, () => 'at once')).to.equal('at once');
    const thrown = throttle.run<string>(0, () => {
      throw new Error('thrown');
    });
    expect(await Promise.resolve(thrown).catch(String)).to.equal('Error: thrown');
    expect(await throttle.run(0, () => 'next')).to.equal('next');
  });

  it('drains a long queue of synchronous operations without overflowing the stack', async () => {
    const throttle = of(1);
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
    const throttle = of(1);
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
