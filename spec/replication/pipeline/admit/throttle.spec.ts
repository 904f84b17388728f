import { expect } from 'chai';
import { Deferred } from '../../../../lib/base/maybe-promise.ts';
import { WaitTracker } from '../../../../lib/base/runtime/wait-tracker.ts';
import { InFlight } from '../../../../lib/cluster/leadership/in-flight.ts';
import { Throttle } from '../../../../lib/replication/pipeline/admit/throttle.ts';
import { VirtualTime } from '../../../sim/virtual-time.ts';

const createThrottle = (max: number, time = new VirtualTime(1)): Throttle => {
  return new Throttle(time.system(), {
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
  const throttle = new Throttle(time.system(), {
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
    expect(await measureConcurrency((open) => 1 + open * 10), 'an overloaded ring').to.equal(64);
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

describe('a full throttle', () => {
  /** Submits 200 operations that end only when the test releases them. */
  function fill(max: number) {
    const time = new VirtualTime(1);
    const throttle = createThrottle(max, time);
    const started: number[] = [];
    for (let at = 0; at < 200; at += 1) {
      if (throttle.tryAcquire()) started.push(at);
      else throttle.enqueue(0, () => started.push(at));
    }
    return { time, throttle, started };
  }

  it('admits more operations in order while none completes, up to its maximum', async () => {
    const { time, started } = fill(100);
    expect(started).to.have.length(64);
    await time.advance(5000);
    expect(started).to.deep.equal(Array.from({ length: 100 }, (_, at) => at));
  });

  it('keeps its limit while slow operations complete', async () => {
    const { time, throttle, started } = fill(100);
    for (let completed = 1; completed <= 20; completed += 1) {
      await time.advance(20);
      throttle.release(400);
      expect(started).to.have.length(64 + completed);
    }
  });

  it('does not let a new operation overtake queued ones when capacity appears', () => {
    const throttle = createThrottle(1);
    const admitted = [throttle.tryAcquire()];
    throttle.enqueue(0, () => {
      throttle.release(0);
      admitted.push(throttle.tryAcquire());
    });
    throttle.enqueue(0, () => admitted.push(true));
    throttle.release(0);
    expect(admitted).to.deep.equal([true, false, true]);
  });
});
