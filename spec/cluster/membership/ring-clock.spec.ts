/** One time for a ring whose machines have clocks of their own. */
import { expect } from 'chai';
import fc from 'fast-check';
import { RingClock } from '../../../lib/cluster/membership/ring-clock.ts';

const startMs = 1_767_225_600_000;
const pingEveryMs = 100;
const hourMs = 3_600_000;

/** A machine; its monotonic clock has an origin and a speed of its own. */
class Machine {
  readonly clock: RingClock;
  offsetMs: number;
  isServing = false;
  shownMs = 0;

  constructor(world: World, offsetMs: number, speed = 1) {
    this.offsetMs = offsetMs;
    const monotonicMs = (): number => world.nowMs * speed + offsetMs * 7;
    const wallMs = (): number => Math.floor(startMs + world.nowMs * speed + this.offsetMs);
    this.clock = new RingClock({ monotonicMs, wallMs, processorMs: () => 0 });
  }
}

class World {
  nowMs = 1000;
  readonly machines: Machine[] = [];
  /** Of the next message, one way. */
  wayMs: () => number = () => 0.3;

  add(offsetMs: number, speed?: number): Machine {
    const machine = new Machine(this, offsetMs, speed);
    this.machines.push(machine);
    return machine;
  }

  /** Everybody pings everybody, and steers or begins. */
  round(): void {
    for (const [to, asked] of this.machines.entries()) {
      for (const asking of this.machines) {
        if (asking === asked) continue;
        const sentMs = asking.clock.monotonicMs();
        this.nowMs += this.wayMs();
        const { clock, isServing } = asked;
        const told = { wallMs: clock.own.wallMs(), ringMs: clock.wallMs(), isServing };
        this.nowMs += this.wayMs();
        asking.clock.hear(to, told, sentMs);
      }
    }
    for (const [at, { clock, isServing }] of this.machines.entries()) {
      const others = [...this.machines.keys()].filter((one) => one !== at);
      if (isServing) clock.steer(others);
      else clock.begin(others);
    }
    for (const machine of this.machines) machine.isServing = true;
  }

  pass(ms: number): void {
    for (let left = ms; left > 0; left -= pingEveryMs) {
      this.nowMs += pingEveryMs;
      this.round();
    }
  }

  get timesMs(): readonly number[] {
    return this.machines.map(({ clock }) => clock.wallMs() - startMs - Math.floor(this.nowMs));
  }
}

describe('the time of a ring', () => {
  it('is known to a node that starts once pings to all members were quick', () => {
    const world = new World();
    const { clock } = world.add(200);
    for (const offsetMs of [0, -100]) world.add(offsetMs);
    const knows: boolean[] = [];
    for (const wayMs of [30, 0.3]) {
      world.wayMs = () => wayMs;
      world.round();
      knows.push(clock.knows([1, 2]));
    }
    expect(knows).to.deep.equal([false, true]);
  });

  let world: World;

  beforeEach(() => {
    world = new World();
  });

  it('is far from the clock of the machine only where that one is wrong', () => {
    const seen = (...offsetsMs: readonly number[]): readonly number[] => {
      world = new World();
      for (const offsetMs of offsetsMs) world.add(offsetMs);
      world.round();
      return world.machines.map(({ clock }) => Math.round(clock.offsetMs / 1000));
    };
    expect(seen(0, -2 * hourMs, 0)).to.deep.equal([0, -7200, 0]);
    expect(seen(0, 2 * hourMs, 0)).to.deep.equal([0, 7200, 0]);
    expect(seen(0, 2 * hourMs), 'of two').to.deep.equal([-7200, 7200]);
  });

  it('is one for all members, never runs backwards, and each knows how exactly', () => {
    const machine = fc.record({
      offsetMs: fc.integer({ min: -400, max: 400 }),
      speed: fc.double({ min: 1 - 1e-4, max: 1 + 1e-4, noNaN: true }),
    });
    const waysMs = fc.infiniteStream(
      fc.oneof(
        { weight: 20, arbitrary: fc.double({ min: 0.05, max: 0.5, noNaN: true }) },
        { weight: 1, arbitrary: fc.double({ min: 1, max: 40, noNaN: true }) },
      ),
    );
    fc.assert(
      fc.property(fc.array(machine, { minLength: 2, maxLength: 5 }), waysMs, (machines, ways) => {
        world = new World();
        world.wayMs = () => ways.next().value as number;
        for (const { offsetMs, speed } of machines) world.add(offsetMs, speed);
        world.round();
        for (let round = 0; round < 50; round += 1) {
          world.pass(pingEveryMs);
          const { timesMs } = world;
          for (const [at, one] of world.machines.entries()) {
            const apartMs = timesMs.map((ms) => Math.abs(ms - (timesMs[at] ?? 0)));
            expect(one.clock.spreadMs).to.be.at.least(Math.max(...apartMs));
            expect(one.clock.wallMs()).to.be.at.least(one.shownMs);
            one.shownMs = one.clock.wallMs();
          }
        }
        for (const { clock } of world.machines) expect(clock.spreadMs).to.be.below(30);
      }),
      { seed: 1, numRuns: 100 },
    );
  });

  it('does not follow one clock that jumps, and follows most of them', () => {
    const [first, second] = [world.add(0), world.add(20), world.add(-20)];
    world.pass(500);
    first.offsetMs = hourMs;
    world.pass(2000);
    for (const ms of world.timesMs) expect(ms).to.be.within(-25, 25);
    second.offsetMs = hourMs;
    world.pass(500);
    for (const ms of world.timesMs) expect(ms).to.be.within(hourMs - 25, hourMs + 25);
    for (const { clock } of world.machines) expect(clock.spreadMs).to.be.below(5);
    for (const machine of world.machines) machine.offsetMs = 0;
    world.pass(500);
    for (const ms of world.timesMs) expect(ms, 'right again').to.be.within(-25, 25);
  });

  it('is told in microseconds, and no two calls get the same', () => {
    const { clock } = world.add(0);
    const toldUs = [clock.timeUs(), clock.timeUs()];
    world.nowMs += 1;
    toldUs.push(clock.timeUs());
    const firstUs = 1000 * (startMs + 1000);
    expect(toldUs).to.deep.equal([firstUs, firstUs + 1, firstUs + 1000]);
  });

  it('of two goes on where their clocks disagree', () => {
    const first = world.add(0);
    world.add(10);
    world.pass(500);
    first.offsetMs = -hourMs;
    world.pass(2000);
    for (const ms of world.timesMs) expect(ms).to.be.within(-5, 15);
  });

  it('is taken over by a node that joins, and drawn to where most clocks are', () => {
    world.add(300);
    world.machines[0]?.clock.steer([]);
    world.pass(100);
    world.add(0);
    world.add(0);
    world.pass(200);
    for (const ms of world.timesMs) expect(ms).to.be.within(295, 300);
    world.pass(hourMs / 4);
    for (const ms of world.timesMs) expect(ms).to.be.within(-2, 2);
  });

  it('is the own clock of a node that is alone, however that jumps', () => {
    const { clock } = world.add(0);
    world.add(100);
    world.pass(500);
    clock.beAlone();
    expect([clock.wallMs(), clock.spreadMs]).to.deep.equal([clock.own.wallMs(), 0]);
  });
});
