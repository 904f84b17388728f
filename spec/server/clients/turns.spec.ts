import { expect } from 'chai';
import fc from 'fast-check';
import { createRealSystem } from '../../../lib/base/runtime/system.ts';
import { iterationBudgetMs } from '../../../lib/server/clients/limits.ts';
import {
  ConnectionScheduler,
  type SchedulableConnection,
} from '../../../lib/server/clients/turns.ts';
import { silentLog } from '../../support/logs.ts';

/** Three time slices of this length exhaust the budget of an iteration. */
const turnMs = iterationBudgetMs * 0.4;
const roundingMs = 1e-9;

/** A manually driven event loop and clock. `iterate` advances to the next iteration. */
class Loop {
  nowMs = 0;
  readonly took: string[] = [];
  readonly turns: ConnectionScheduler;
  #soon: (() => void)[] = [];

  constructor() {
    const real = createRealSystem(silentLog);
    this.turns = new ConnectionScheduler({
      ...real,
      clock: { ...real.clock, wallMs: () => this.nowMs, monotonicMs: () => this.nowMs },
      timers: { ...real.timers, soon: (run) => void this.#soon.push(run) },
    });
  }

  /**
   * Creates a fake connection whose time slices last `ms` and that requeues itself `requeues`
   * times.
   */
  taker(name: string, ms: number, again = 0): SchedulableConnection {
    let left = again;
    const taker = {
      runTimeSlice: () => {
        this.took.push(name);
        this.nowMs += ms;
        if (left > 0) {
          left -= 1;
          this.turns.requeue(taker);
        }
        return this.nowMs;
      },
    };
    return taker;
  }

  ask(...names: readonly string[]): void {
    for (const name of names) this.turns.schedule(this.taker(name, turnMs));
  }

  /** Returns the names of the connections that have run since the last call. */
  tell(): string {
    return this.took.splice(0).join(' ');
  }

  get isIdle(): boolean {
    return this.#soon.length === 0;
  }

  iterate(): string {
    for (const run of this.#soon.splice(0)) run();
    return this.tell();
  }
}

describe('ConnectionScheduler', () => {
  it('runs connections immediately until the budget is spent and defers the rest', () => {
    const loop = new Loop();
    loop.ask('a', 'b', 'c', 'd', 'e', 'f', 'g');
    expect(loop.tell()).to.equal('a b c');
    expect(loop.iterate()).to.equal('d e f');
    expect(loop.iterate()).to.equal('g');
    expect(loop.isIdle).to.equal(true);
  });

  it('does not let a new connection overtake queued ones', () => {
    const loop = new Loop();
    loop.ask('a', 'b', 'c', 'd', 'e', 'f', 'g');
    loop.iterate();
    loop.ask('late');
    expect(loop.tell()).to.equal('');
    expect(loop.iterate()).to.equal('g late');
  });

  it('charges queued and newly arriving connections to the same iteration budget', () => {
    const loop = new Loop();
    loop.ask('a', 'b', 'c', 'd', 'e', 'f');
    expect(loop.tell()).to.equal('a b c');
    expect(loop.iterate()).to.equal('d e f');
    loop.ask('g');
    expect(loop.tell()).to.equal('');
    expect(loop.iterate()).to.equal('g');
    loop.ask('h');
    expect(loop.tell()).to.equal('h');
  });

  it('requeues a connection that has more work and runs other connections in between', () => {
    const loop = new Loop();
    loop.turns.schedule(loop.taker('long', 0, 3));
    loop.turns.schedule(loop.taker('short', 0));
    expect(loop.tell()).to.equal('long');
    expect(loop.iterate()).to.equal('long short');
    expect(loop.iterate()).to.equal('long');
    expect(loop.iterate()).to.equal('long');
    expect(loop.isIdle).to.equal(true);
  });

  it('runs all connections in order and exceeds the budget by at most one time slice', () => {
    const duration = fc.double({ min: 0, max: turnMs, noNaN: true });
    const rounds = fc.array(fc.array(duration, { maxLength: 30 }), { maxLength: 10 });
    fc.assert(
      fc.property(rounds, (asked) => {
        const loop = new Loop();
        const names: string[] = [];
        const took: string[] = [];
        const round = (turns: readonly number[]) => {
          const beganAtMs = loop.nowMs;
          took.push(loop.iterate());
          for (const ms of turns) {
            names.push(`${names.length}`);
            loop.turns.schedule(loop.taker(`${names.length - 1}`, ms));
          }
          took.push(loop.tell());
          expect(loop.nowMs - beganAtMs).to.be.at.most(iterationBudgetMs + turnMs + roundingMs);
        };
        for (const turns of asked) round(turns);
        while (!loop.isIdle) round([]);
        expect(took.filter((text) => text !== '').join(' ')).to.equal(names.join(' '));
      }),
    );
  });
});
