import { expect } from 'chai';
import { Deferred } from '../../../lib/base/later.ts';
import { AdmissionController } from '../../../lib/base/runtime/admission-controller.ts';
import type { Timer } from '../../../lib/base/runtime/ports.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';

/** Clients whose operations take longer while work in the background goes on. */
class World {
  readonly time = new VirtualTime(1);
  readonly controller = new AdmissionController(this.time.system());
  readonly clients: Timer;
  slices = 0;
  /** What else holds clients up. */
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

  /** Until it is over; each slice takes so long. */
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

describe('the admission controller', () => {
  it('gives work a sixth of the time while clients do not feel it', async () => {
    const world = new World(4, 4.5);
    await world.time.advance(1000);
    void world.work();
    await world.time.advance(12_000);
    expect(world.controller.pauseMs).to.equal(0);
    expect(world.slices).to.be.within(1500, 2500);
    world.end();
  });

  it('lets work go on without a pause while there are no clients', async () => {
    const world = new World(4, 4);
    await world.time.advance(1000);
    world.clients.cancel();
    await world.time.advance(1000);
    void world.work();
    await world.time.advance(10_000);
    expect(world.slices).to.be.above(9000);
    world.end();
  });

  it('makes it pause when clients feel it, never for ever, and forgets that in time', async () => {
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

  it('lets slices that are over soon share a turn between two pauses', async () => {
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

  it('all but stops work while clients wait for something long', async () => {
    const world = new World(4, 4);
    const awaited = new Deferred<void>();
    world.clients.cancel();
    await world.time.advance(2000);
    void world.work();
    world.controller.giveWayTo(awaited);
    await world.time.advance(1000);
    expect(world.slices).to.be.within(5, 40);
    awaited.settle();
    await world.time.advance(1000);
    expect(world.slices).to.be.above(800);
    world.end();
  });

  it('keeps nobody waiting once it is stopped', async () => {
    const world = new World(4, 4);
    await world.time.advance(1000);
    world.controller.stop();
    void world.work();
    await world.time.advance(1000);
    expect(world.slices).to.be.above(900);
    world.end();
  });

  it('takes what is slow without it for usual', async () => {
    const world = new World(50, 52);
    await world.time.advance(1000);
    void world.work();
    await world.time.advance(5000);
    expect(world.controller.pauseMs).to.equal(0);
    world.end();
  });

  it('does not take a short trouble for usual', async () => {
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
    it(`does not blame work for what clients feel without it, one every ${everyMs} ms`, async () => {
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

  it('does not blame work for what differs from moment to moment', async () => {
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

  it('still pauses where clients have become slower and feel the work as well', async () => {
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

  it('gives turns in the order in which they were asked for, one in each turn of the loop', async () => {
    const world = new World(1, 1);
    const order: number[] = [];
    const turns = [1, 2, 3].map((turn) => world.controller.slice().then(() => order.push(turn)));
    expect(order).to.deep.equal([]);
    await world.time.run(Promise.all(turns));
    expect(order).to.deep.equal([1, 2, 3]);
    world.end();
  });
});
