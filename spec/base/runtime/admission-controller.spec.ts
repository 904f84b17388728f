import { expect } from 'chai';
import { Deferred } from '../../../lib/base/maybe-promise.ts';
import { AdmissionController } from '../../../lib/base/runtime/admission-controller.ts';
import type { Timer } from '../../../lib/base/runtime/interfaces.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';

/** Simulates clients whose latency rises while background work runs. */
class Harness {
  readonly time = new VirtualTime(1);
  readonly controller = new AdmissionController(this.time.system());
  readonly clients: Timer;
  slices = 0;
  /** Extra client latency that is unrelated to background work. */
  extraLatencyMs = 0;
  #isStopped = false;

  constructor(baselineMs: number, disturbedMs: number, everyMs = 5) {
    let slicesBefore = 0;
    this.controller.start();
    this.clients = this.time.timers().every(everyMs, () => {
      const ms = this.slices === slicesBefore ? baselineMs : disturbedMs;
      this.controller.observe(ms + this.extraLatencyMs);
      slicesBefore = this.slices;
    });
  }

  /** Runs background slices of `sliceMs` each until the harness is stopped. */
  async work(sliceMs = 1): Promise<void> {
    while (!this.#isStopped) {
      await this.controller.slice();
      this.slices += 1;
      await new Promise<void>((done) => {
        this.time.timers().after(sliceMs, done);
      });
    }
  }

  end(): void {
    this.#isStopped = true;
    this.controller.stop();
  }
}

describe('AdmissionController', () => {
  it('gives background work a sixth of the time while client latency is normal', async () => {
    const harness = new Harness(4, 4.5);
    await harness.time.advance(1000);
    void harness.work();
    await harness.time.advance(12_000);
    expect(harness.controller.pauseMs).to.equal(0);
    expect(harness.slices).to.be.within(1500, 2500);
    harness.end();
  });

  it('runs background work without pauses when there are no clients', async () => {
    const harness = new Harness(4, 4);
    await harness.time.advance(1000);
    harness.clients.cancel();
    await harness.time.advance(1000);
    void harness.work();
    await harness.time.advance(10_000);
    expect(harness.slices).to.be.above(9000);
    harness.end();
  });

  it('throttles background work without starving it, and only if client latency rises', async () => {
    const harness = new Harness(2, 20);
    await harness.time.advance(1000);
    void harness.work();
    await harness.time.advance(10_000);
    expect(harness.controller.pauseMs).to.be.above(20);
    const { slices } = harness;
    await harness.time.advance(10_000);
    expect(harness.slices - slices).to.be.within(80, 1000);
    harness.end();
    const calm = new Harness(2, 2);
    await calm.time.advance(1000);
    expect(calm.controller.pauseMs).to.equal(0);
    calm.end();
  });

  it('runs several short slices between two pauses', async () => {
    const slicesOf = async (sliceMs: number): Promise<number> => {
      const harness = new Harness(2, 20);
      await harness.time.advance(1000);
      void harness.work(sliceMs);
      await harness.time.advance(20_000);
      harness.end();
      return harness.slices;
    };
    expect(await slicesOf(0.1)).to.be.above(8 * (await slicesOf(2)));
  });

  it('nearly stops background work while clients wait for a long task', async () => {
    const harness = new Harness(4, 4);
    const awaited = new Deferred<void>();
    harness.clients.cancel();
    await harness.time.advance(2000);
    void harness.work();
    harness.controller.yieldTo(awaited);
    await harness.time.advance(1000);
    expect(harness.slices).to.be.within(5, 40);
    awaited.resolve();
    await harness.time.advance(1000);
    expect(harness.slices).to.be.above(800);
    harness.end();
  });

  it('admits background work without pauses after it is stopped', async () => {
    const harness = new Harness(4, 4);
    await harness.time.advance(1000);
    harness.controller.stop();
    void harness.work();
    await harness.time.advance(1000);
    expect(harness.slices).to.be.above(900);
    harness.end();
  });

  it('does not throttle when latency was already high without background work', async () => {
    const harness = new Harness(50, 52);
    await harness.time.advance(1000);
    void harness.work();
    await harness.time.advance(5000);
    expect(harness.controller.pauseMs).to.equal(0);
    harness.end();
  });

  it('does not raise the baseline after a brief latency spike', async () => {
    const harness = new Harness(1, 6);
    await harness.time.advance(10_000);
    harness.extraLatencyMs = 60;
    await harness.time.advance(1000);
    harness.extraLatencyMs = 0;
    void harness.work();
    await harness.time.advance(10_000);
    expect(harness.controller.pauseMs).to.be.above(20);
    harness.end();
  });

  for (const everyMs of [5, 70]) {
    it(`stops throttling if the slowdown has another cause (a request every ${everyMs} ms)`, async () => {
      const harness = new Harness(2, 2.1, everyMs);
      await harness.time.advance(30_000);
      void harness.work();
      harness.extraLatencyMs = 8;
      await harness.time.advance(30_000);
      const { slices } = harness;
      await harness.time.advance(10_000);
      expect(harness.slices - slices).to.be.above(1500);
      harness.end();
    });
  }

  it('does not attribute random latency jitter to background work', async () => {
    const harness = new Harness(2, 2.1);
    const { random } = harness.time;
    const jitter = harness.time.timers().every(50, () => {
      harness.extraLatencyMs = 2 ** random.below(8);
    });
    await harness.time.advance(30_000);
    void harness.work();
    await harness.time.advance(30_000);
    const { slices } = harness;
    await harness.time.advance(10_000);
    expect(harness.slices - slices).to.be.above(1000);
    jitter.cancel();
    harness.end();
  });

  it('still throttles when background work adds latency on top of a raised baseline', async () => {
    const harness = new Harness(2, 20);
    await harness.time.advance(10_000);
    void harness.work();
    harness.extraLatencyMs = 8;
    await harness.time.advance(60_000);
    const { slices } = harness;
    await harness.time.advance(10_000);
    expect(harness.slices - slices).to.be.within(80, 1000);
    harness.end();
  });

  it('admits slices in FIFO order, one per event-loop tick', async () => {
    const harness = new Harness(1, 1);
    const order: number[] = [];
    const slices = [1, 2, 3].map((index) =>
      harness.controller.slice().then(() => order.push(index)),
    );
    expect(order).to.deep.equal([]);
    await harness.time.run(Promise.all(slices));
    expect(order).to.deep.equal([1, 2, 3]);
    harness.end();
  });
});
