import { expect } from 'chai';
import { Deferred } from '../../../lib/base/later.ts';
import { LongWaits } from '../../../lib/base/runtime/long-waits.ts';
import { UnderWay } from '../../../lib/cluster/leadership/under-way.ts';
import { Throttle } from '../../../lib/replication/coordinator/common/throttle.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';

const of = (max: number): Throttle => {
  return new Throttle(new VirtualTime(1).system().clock, {
    max,
    deadlineMs: () => 500,
    underWay: new UnderWay(),
    longWaits: new LongWaits(new VirtualTime(1).system().clock),
  });
};

/** How many operations of a thousand clients are under way, if each takes so long. */
async function openWith(millisOf: (open: number) => number): Promise<number> {
  const time = new VirtualTime(1);
  const throttle = new Throttle(time.system().clock, {
    max: 500,
    deadlineMs: () => 500,
    underWay: new UnderWay(),
    longWaits: new LongWaits(new VirtualTime(1).system().clock),
  });
  let open = 0;
  let isOver = false;
  const operation = (): Deferred<void> => {
    const answer = new Deferred<void>();
    open += 1;
    time.timers().after(millisOf(open), () => {
      open -= 1;
      answer.settle();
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

describe('throttle', () => {
  it('lets as many begin as are over soon', async () => {
    expect(await openWith(() => 20)).to.equal(500);
    expect(await openWith(() => 200), 'far away').to.equal(500);
    expect(await openWith((open) => 1 + open), 'a busy ring').to.be.within(90, 300);
    expect(await openWith((open) => 1 + open * 10), 'one that can hardly do any').to.equal(32);
  });

  it('begins no more than it may, and the rest in their order', async () => {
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
    work.get('b')?.settle('of b');
    expect(begun).to.deep.equal(['a', 'b', 'c']);
    work.get('a')?.fail(new Error('a failed'));
    expect(begun, 'in the turn in which it may begin anew').to.deep.equal(['a', 'b', 'c']);
    await Promise.resolve();
    expect(begun).to.deep.equal(['a', 'b', 'c', 'd']);
    for (const answer of work.values()) answer.settle('later');
    expect(throttle.isFull).to.equal(false);
    expect(await Promise.allSettled(answers)).to.deep.include({
      status: 'fulfilled',
      value: 'of b',
    });
  });

  it('goes on after one that answers at once or throws', async () => {
    const throttle = of(1);
    expect(await throttle.run(0, () => 'at once')).to.equal('at once');
    const thrown = throttle.run<string>(0, () => {
      throw new Error('thrown');
    });
    expect(await Promise.resolve(thrown).catch(String)).to.equal('Error: thrown');
    expect(await throttle.run(0, () => 'next')).to.equal('next');
  });

  it('begins any number that are over at once', async () => {
    const throttle = of(1);
    const first = new Deferred<void>();
    void throttle.run(0, () => first);
    const refused = Array.from({ length: 20_000 }, () =>
      throttle.run<void>(0, () => {
        throw new Error('refused');
      }),
    );
    first.settle();
    const outcomes = await Promise.allSettled(refused);
    expect(outcomes.every(({ status }) => status === 'rejected')).to.equal(true);
    expect(throttle.isFull).to.equal(false);
  });
});

describe('an operation that has had its turn and could not use it', () => {
  it('gets the next room before those that wait for the first time, the earliest first', () => {
    const throttle = of(1);
    const open = new Deferred<void>();
    void throttle.run(0, () => open);
    const order: string[] = [];
    throttle.room(0).then(() => order.push('new'));
    for (const number of [2, 3, 1]) throttle.room(0, number).then(() => order.push(`${number}`));
    open.settle();
    expect(order).to.deep.equal(['1', '2', '3', 'new']);
  });
});
