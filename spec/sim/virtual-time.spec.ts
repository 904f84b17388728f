import { expect } from 'chai';
import { VirtualTime } from './virtual-time.ts';

describe('virtual time', () => {
  it('runs events in time order, and simultaneous events in scheduling order', async () => {
    const time = new VirtualTime(1);
    const timers = time.timers();
    const seen: string[] = [];
    timers.after(2, () => seen.push('c'));
    timers.after(1, () => seen.push('a'));
    timers.after(1, () => seen.push('b'));
    timers.after(1, () => seen.push('never')).cancel();
    await time.advance(5);
    expect(seen.join('')).to.equal('abc');
    expect(time.nowMs).to.equal(5);
  });

  it('drains the microtask queue before the next event', async () => {
    const time = new VirtualTime(1);
    const timers = time.timers();
    const seen: number[] = [];
    const chain = async (): Promise<void> => {
      for (let step = 0; step < 50; step += 1) await undefined;
      seen.push(1);
    };
    timers.after(1, () => void chain());
    timers.after(1, () => seen.push(2));
    await time.advance(1);
    expect(seen).to.deep.equal([1, 2]);
  });

  it('shuffles simultaneous events but keeps the immediate callbacks of each process in order', async () => {
    const orders = new Set<string>();
    for (let seed = 0; seed < 20; seed += 1) {
      const time = new VirtualTime(seed, { shuffled: true });
      const [one, other] = [time.timers(), time.timers()];
      let seen = '';
      for (const name of ['a', 'b', 'c']) one.soon(() => (seen += name));
      for (const name of ['x', 'y', 'z']) other.soon(() => (seen += name));
      await time.advance(0);
      expect(seen.replaceAll(/[xyz]/g, '')).to.equal('abc');
      orders.add(seen);
    }
    expect(orders.size).to.be.greaterThan(5);
  });

  it('provides an independent random stream for each name', () => {
    const [time, other] = [new VirtualTime(7), new VirtualTime(7)];
    other.stream('network').u48();
    expect(time.stream('disk').u48()).to.equal(other.stream('disk').u48());
    expect(time.stream('disk').u48()).to.not.equal(time.stream('network').u48());
  });

  it('does not advance past the requested time when skipping a cancelled event', async () => {
    const time = new VirtualTime(1);
    let ran = false;
    time
      .timers()
      .after(1, () => undefined)
      .cancel();
    time.timers().after(10, () => {
      ran = true;
    });
    await time.advance(5);
    expect([ran, time.nowMs]).to.deep.equal([false, 5]);
  });

  it('throws if the event queue empties before the awaited promise settles', async () => {
    const never = new Promise(() => undefined);
    const failure = await new VirtualTime(1).run(never).catch((error: unknown) => error);
    expect(String(failure)).to.match(/nothing is left to happen/);
  });
});
