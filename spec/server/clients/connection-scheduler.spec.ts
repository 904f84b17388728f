import { expect } from 'chai';
import * as fc from 'fast-check';
import { createRealSystem } from '../../../lib/base/runtime/system.ts';
import {
  ConnectionScheduler,
  type SchedulableConnection,
} from '../../../lib/server/clients/connection-scheduler.ts';
import { iterationBudgetMs } from '../../../lib/server/clients/limits.ts';
import { silentLog } from '../../support/logs.ts';

/** Three time slices of this length exhaust the budget of an iteration. */
const timeSliceMs = iterationBudgetMs * 0.4;
const roundingMs = 1e-9;

/** A manually driven event loop and clock. `iterate` advances to the next iteration. */
class Loop {
  nowMs = 0;
  readonly ran: string[] = [];
  readonly scheduler: ConnectionScheduler;
  #soon: (() => void)[] = [];

  constructor() {
    const real = createRealSystem(silentLog);
    this.scheduler = new ConnectionScheduler({
      ...real,
      clock: { ...real.clock, wallMs: () => this.nowMs, monotonicMs: () => this.nowMs },
      timers: { ...real.timers, soon: (run) => void this.#soon.push(run) },
    });
  }

  /**
   * Creates a fake connection whose time slices last `ms` and that requeues itself `requeues`
   * times.
   */
  connection(name: string, ms: number, requeues = 0): SchedulableConnection {
    let left = requeues;
    const connection = {
      runTimeSlice: () => {
        this.ran.push(name);
        this.nowMs += ms;
        if (left > 0) {
          left -= 1;
          this.scheduler.requeue(connection);
        }
        return this.nowMs;
      },
    };
    return connection;
  }

  schedule(...names: readonly string[]): void {
    for (const name of names) this.scheduler.schedule(this.connection(name, timeSliceMs));
  }

  /** Returns the names of the connections that have run since the last call. */
  takeRunOrder(): string {
    return this.ran.splice(0).join(' ');
  }

  get isIdle(): boolean {
    return this.#soon.length === 0;
  }

  iterate(): string {
    for (const run of this.#soon.splice(0)) run();
    return this.takeRunOrder();
  }
}

describe('ConnectionScheduler', () => {
  it('runs a series of short requests at once, and seldom needs a callback', () => {
    const loop = new Loop();
    let callbacks = 0;
    for (let at = 0; at < 64; at += 1) {
      loop.scheduler.schedule(loop.connection('a', iterationBudgetMs / 16));
      expect(loop.takeRunOrder()).to.equal('a');
      if (!loop.isIdle) callbacks += 1;
      loop.iterate();
    }
    expect(callbacks).to.equal(8);
  });

  it('runs connections immediately until the budget is spent and defers the rest', () => {
    const loop = new Loop();
    loop.schedule('a', 'b', 'c', 'd', 'e', 'f', 'g');
    expect(loop.takeRunOrder()).to.equal('a b c');
    expect(loop.iterate()).to.equal('d e f');
    expect(loop.iterate()).to.equal('g');
    expect(loop.isIdle).to.equal(true);
  });

  it('does not let a new connection overtake queued ones', () => {
    const loop = new Loop();
    loop.schedule('a', 'b', 'c', 'd', 'e', 'f', 'g');
    loop.iterate();
    loop.schedule('late');
    expect(loop.takeRunOrder()).to.equal('');
    expect(loop.iterate()).to.equal('g late');
  });

  it('charges queued and newly arriving connections to the same iteration budget', () => {
    const loop = new Loop();
    loop.schedule('a', 'b', 'c', 'd', 'e', 'f');
    expect(loop.takeRunOrder()).to.equal('a b c');
    expect(loop.iterate()).to.equal('d e f');
    loop.schedule('g');
    expect(loop.takeRunOrder()).to.equal('');
    expect(loop.iterate()).to.equal('g');
    loop.schedule('h');
    expect(loop.takeRunOrder()).to.equal('h');
  });

  it('requeues a connection that has more work and runs other connections in between', () => {
    const loop = new Loop();
    loop.scheduler.schedule(loop.connection('long', 0, 3));
    loop.scheduler.schedule(loop.connection('short', 0));
    expect(loop.takeRunOrder()).to.equal('long');
    expect(loop.iterate()).to.equal('long short');
    expect(loop.iterate()).to.equal('long');
    expect(loop.iterate()).to.equal('long');
    expect(loop.isIdle).to.equal(true);
  });

  it('runs all connections in order and exceeds the budget by at most one time slice', async () => {
    const duration = fc.double({ min: 0, max: timeSliceMs, noNaN: true });
    const rounds = fc.array(fc.array(duration, { maxLength: 30 }), { maxLength: 10 });
    await fc.assert(
      fc.property(rounds, (iterations) => {
        const loop = new Loop();
        const names: string[] = [];
        const ran: string[] = [];
        const round = (durations: readonly number[]) => {
          const startedAtMs = loop.nowMs;
          ran.push(loop.iterate());
          for (const ms of durations) {
            names.push(`${names.length}`);
            loop.scheduler.schedule(loop.connection(`${names.length - 1}`, ms));
          }
          ran.push(loop.takeRunOrder());
          expect(loop.nowMs - startedAtMs).to.be.at.most(
            iterationBudgetMs + timeSliceMs + roundingMs,
          );
        };
        for (const durations of iterations) round(durations);
        while (!loop.isIdle) round([]);
        expect(ran.filter((text) => text !== '').join(' ')).to.equal(names.join(' '));
      }),
    );
  });
});
