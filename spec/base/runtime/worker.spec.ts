import { expect } from 'chai';
import { Deferred } from '../../../lib/base/maybe-promise.ts';
import { Worker } from '../../../lib/base/runtime/worker.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';

describe('a worker', () => {
  let time: VirtualTime;
  let rounds: Deferred<void>[];
  let workers: Set<Worker>;
  let worker: Worker;

  async function endRound(): Promise<void> {
    rounds.at(-1)?.resolve();
    await time.advance(1);
  }

  beforeEach(() => {
    time = new VirtualTime(1);
    rounds = [];
    workers = new Set();
    worker = new Worker({ ...time.system(), workers }, 'test', () => {
      rounds.push(new Deferred());
      return rounds.at(-1);
    });
  });

  it('skips the ticks that occur during a round', async () => {
    worker.runEvery(100);
    await time.advance(350);
    expect(worker.status()).to.include({ state: 'running', rounds: 1, lastRoundAgeMs: 250 });
    await endRound();
    expect(worker.status()).to.include({ state: 'scheduled', rounds: 1 });
    await time.advance(50);
    expect(rounds).to.have.length(2);
  });

  it('runs once more if it is woken during a round', async () => {
    for (let count = 0; count < 3; count += 1) worker.wake();
    expect(rounds).to.have.length(1);
    await endRound();
    await endRound();
    expect(worker.status()).to.include({ state: 'idle', rounds: 2 });
  });

  it('keeps only its latest delay, and none once it is suspended', async () => {
    worker.runAfter(10);
    worker.runAfter(100);
    await time.advance(99);
    expect(rounds).to.have.length(0);
    await time.advance(1000);
    await endRound();
    worker.runEvery(10);
    worker.suspend();
    await time.advance(1000);
    expect(rounds).to.have.length(1);
  });

  it('stops after the current round, and cannot be started again', async () => {
    worker.wake();
    worker.wake();
    const stopped = worker.stop();
    await time.advance(10);
    expect(workers.has(worker)).to.equal(true);
    await endRound();
    await stopped;
    worker.wake();
    worker.runEvery(10);
    await time.advance(100);
    expect([rounds.length, workers.size]).to.deep.equal([1, 0]);
  });

  it('shows a failure until a later round has succeeded', async () => {
    worker.wake();
    worker.reportFailure('the disk is full');
    await endRound();
    worker.wake();
    expect(worker.status().lastError).to.equal('the disk is full');
    await endRound();
    expect(worker.status().lastError).to.equal('');
  });
});
