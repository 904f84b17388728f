import { expect } from 'chai';
import type { Timers } from '../../../lib/base/runtime/interfaces.ts';
import { TimerGrid } from '../../../lib/base/runtime/timer-grid.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';

describe('TimerGrid', () => {
  let time: VirtualTime;
  let grid: TimerGrid;
  let wakeups: number;
  /** How late the next underlying timer fires. */
  let extraMs: number;

  beforeEach(() => {
    time = new VirtualTime(1);
    [wakeups, extraMs] = [0, 0];
    const after: Timers['after'] = (delayMs, run) =>
      time.timers().after(delayMs + extraMs, () => {
        wakeups += 1;
        run();
      });
    grid = new TimerGrid({ monotonicMs: () => time.nowMs }, { after });
  });

  it('wakes up once for all callbacks that are due, whenever they were started', async () => {
    const runs = new Map([25, 50, 100, 500].map((periodMs) => [periodMs, 0]));
    for (const periodMs of runs.keys()) {
      await time.advance(7);
      grid.every(periodMs, () => runs.set(periodMs, (runs.get(periodMs) ?? 0) + 1));
    }
    await time.advance(1000);
    wakeups = 0;
    for (const periodMs of runs.keys()) runs.set(periodMs, 0);
    await time.advance(1000);
    expect([wakeups, ...runs.values()]).to.deep.equal([40, 40, 20, 10, 2]);
  });

  it('keeps a period that is not on the grid', async () => {
    const timesMs: number[] = [];
    grid.every(333, () => timesMs.push(time.nowMs));
    await time.advance(1000);
    expect(timesMs).to.deep.equal([333, 666, 999]);
  });

  it('reports a delay and skips the runs that it has missed', async () => {
    const runs: (readonly number[])[] = [];
    extraMs = 430;
    grid.every(100, (lateMs) => runs.push([time.nowMs, lateMs]));
    extraMs = 0;
    await time.advance(650);
    expect(runs).to.deep.equal([
      [530, 430],
      [600, 0],
    ]);
  });

  it('does not run a callback that another has cancelled, and leaves no timer behind', async () => {
    let runs = 0;
    const timers = [0, 1].map(() =>
      grid.every(50, () => {
        runs += 1;
        for (const timer of timers) timer.cancel();
      }),
    );
    await time.advance(60);
    expect([runs, time.eventsPending]).to.deep.equal([1, 0]);
  });
});
