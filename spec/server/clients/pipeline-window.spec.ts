import { expect } from 'chai';
import { maxPipelineWindow } from '../../../lib/server/clients/limits.ts';
import { PipelineWindow } from '../../../lib/server/clients/pipeline-window.ts';

/** Simulates a server that completes `perSecond` requests per second from an endless pipeline. */
class Server {
  nowMs = 0;
  slowestMs = 0;
  readonly #window = new PipelineWindow<number>();
  readonly #startTimes: number[] = [];
  #next = 0;

  run(perSecond: number, count: number): number {
    for (let done = 0; done < count; done += 1) {
      while (this.#window.hasCapacity(this.#startTimes.length)) {
        this.#startTimes.push(this.nowMs);
        this.#window.onStart(this.#next, this.#startTimes.length, this.nowMs);
        this.#next += 1;
      }
      this.nowMs += 1000 / perSecond;
      this.slowestMs = Math.max(this.slowestMs, this.nowMs - (this.#startTimes.shift() ?? 0));
      const completed = this.#next - this.#startTimes.length - 1;
      this.#window.onReply(completed, { monotonicMs: () => this.nowMs });
    }
    return this.#startTimes.length + 1;
  }
}

describe('PipelineWindow', () => {
  for (const perSecond of [20_000, 2000, 300, 30]) {
    it(`keeps latency below the request timeout at ${perSecond} requests per second`, () => {
      const server = new Server();
      server.run(perSecond, 10_000);
      expect(server.slowestMs).to.be.below(5000);
    });
  }

  it('grows the window to its maximum when requests complete quickly', () => {
    expect(new Server().run(20_000, 10_000)).to.equal(maxPipelineWindow);
  });

  it('shrinks the window when the server slows down and grows it after recovery', () => {
    const server = new Server();
    server.run(20_000, 10_000);
    expect(server.run(100, 5000)).to.be.within(2, 100);
    expect(server.run(20_000, 10_000)).to.equal(maxPipelineWindow);
  });
});
