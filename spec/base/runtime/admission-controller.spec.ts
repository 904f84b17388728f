import { expect } from 'chai';
import { Deferred } from '../../../lib/base/later.ts';
import { AdmissionController } from '../../../lib/base/runtime/admission-controller.ts';
import type { Timer } from '../../../lib/base/runtime/ports.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';

/** Simulates clients whose latency rises while background work runs. */
class World {
  readonly time = new VirtualTime(1);
  readonly controller = new AdmissionController(this.time.system());
  readonly clients: Timer;
  slices = 0;
  /** Extra client latency that is unrelated to background work. */
  heldUpMs = 0;
  #isOver = false;

  constructor(usualMs: number, disturbedMs: number, everyMs = 5) {
    let slicesBefore = 0;
    this.controller.start();
    this.clients = this.time.timers().every(everyMs, () => {
      const ms = this.slices === slicesBefore ? usualMs : disturbedMs;
      this.controller.observe(ms + this.heldUpMs);
      slicesBefore = this.slices;
    });
  }

  /** Runs background slices of `sliceMs` each until the harness is stopped. */
  async work(sliceMs = 1): Promise<void> {
    while (!this.#isOver) {
      await this.controller.slice();
      this.slices += 1;
      await new Promise<void>((done) => {
        this.time.timers().after(sliceMs, done);
      });
    }
  }

  end(): void {
    this.#isOver = true;
    this.controller.stop();
  }
}

describe('AdmissionController', () => {
  it('gives background work a sixth of the time while client latency is normal', async () => {
    const world = new World(4, 4.5);
    await world.time.advance(1000);
    void world.work();
    await world.time.advance(12_000);
    expect(world.controller.pauseMs).to.equal(0);
    expect(world.slices).to.be.within(1500, 2500);
    world.end();
  });

  it('runs background work without pauses when there are no clients', async () => {
    const world = new World(4, 4);
    await world.time.advance(1000);
    world.clients.cancel();
    await world.time.advance(1000);
    void world.work();
    await world.time.advance(10_000);
    expect(world.slices).to.be.above(9000);
    world.end();
  });

  it('throttles background work without starving it, and only if client latency rises', async () => {
    const world = new World(2, 20);
    await world.time.advance(1000);
    void world.work();
    await world.time.advance(10_000);
    expect(world.controller.pauseMs).to.be.above(20);
    const { slices } = world;
    await world.time.advance(10_000);
    expect(world.slices - slices).to.be.within(80, 1000);
    world.end();
    const calm = new World(2, 2);
    await calm.time.advance(1000);
    expect(calm.controller.pauseMs).to.equal(0);
    calm.end();
  });

  it('runs several short slices between two pauses', async () => {
    const slicesOf = async (sliceMs: number): Promise<number> => {
      const world = new World(2, 20);
      await world.time.advance(1000);
      void world.work(sliceMs);
      await world.time.advance(20_000);
      world.end();
      return world.slices;
    };
    expect(await slicesOf(0.1)).to.be.above(8 * (await slicesOf(2)));
  });

  it('nearly stops background work while clients wait for a long task', async () => {
    const world = new World(4, 4);
    const awaited = new Deferred<void>();
    world.clients.cancel();
    await world.time.advance(2000);
    void world.work();
    world.controller.yieldTo(awaited);
    await world.time.advance(1000);
    expect(world.slices).to.be.within(5, 40);
    awaited.resolve();
    await world.time.advance(1000);
    expect(world.slices).to.be.above(800);
    world.end();
  });

  it('admits background work without pauses after it is stopped', async () => {
    const world = new World(4, 4);
    await world.time.advance(1000);
    world.controller.stop();
    void world.work();
    await world.time.advance(1000);
    expect(world.slices).to.be.above(900);
    world.end();
  });

  it('does not throttle when latency was already high without background work', async () => {
    const world = new World(50, 52);
    await world.time.advance(1000);
    void world.work();
    await world.time.advance(5000);
    expect(world.controller.pauseMs).to.equal(0);
    world.end();
  });

  it('does not raise the baseline after a brief latency spike', async () => {
    const world = new World(1, 6);
    await world.time.advance(10_000);
    world.heldUpMs = 60;
    await world.time.advance(1000);
    world.heldUpMs = 0;
    void world.work();
    await world.time.advance(10_000);
    expect(world.controller.pauseMs).to.be.above(20);
    world.end();
  });

  for (const everyMs of [5, 70]) {
    it(`stops throttling if the slowdown has another cause (a request every ${everyMs} ms)`, async () => {
      const world = new World(2, 2.1, everyMs);
      await world.time.advance(30_000);
      void world.work();
      world.heldUpMs = 8;
      await world.time.advance(30_000);
      const { slices } = world;
      await world.time.advance(10_000);
      expect(world.slices - slices).to.be.above(1500);
      world.end();
    });
  }

  it('does not attribute random latency jitter to background work', async () => {
    const world = new World(2, 2.1);
    const { random } = world.time;
    const sway = world.time.timers().every(50, () => {
      world.heldUpMs = 2 ** random.below(8);
    });
    await world.time.advance(30_000);
    void world.work();
    await world.time.advance(30_000);
    const { slices } = world;
    await world.time.advance(10_000);
    expect(world.slices - slices).to.be.above(1000);
    sway.cancel();
    world.end();
  });

  it('still throttles when background work adds latency on top of a raised baseline', async () => {
    const world = new World(2, 20);
    await world.time.advance(10_000);
    void world.work();
    world.heldUpMs = 8;
    await world.time.advance(60_000);
    const { slices } = world;
    await world.time.advance(10_000);
    expect(world.slices - slices).to.be.within(80, 1000);
    world.end();
  });

  it('admits slices in FIFO order, one per event-loop tick', async () => {
    const world = new World(1, 1);
    const order: number[] = [];
    const turns = [1, 2, 3].map((turn) => world.controller.slice().then(() => order.push(turn)));
    expect(order).to.deep.equal([]);
    await world.time.run(Promise.all(turns));
    expect(order).to.deep.equal([1, 2, 3]);
    world.end();
  });
});
