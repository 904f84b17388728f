/** Tests that members agree on ring time although their machine clocks differ. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { RingClock } from '../../../lib/cluster/membership/ring-clock.ts';

const startMs = 1_767_225_600_000;
const pingEveryMs = 100;
const hourMs = 3_600_000;

/** A machine whose monotonic clock has its own origin and rate. */
class Machine {
  readonly clock: RingClock;
  offsetMs: number;
  isServing = false;
  lastReadMs = 0;

  constructor(harness: Harness, offsetMs: number, speed = 1) {
    this.offsetMs = offsetMs;
    const monotonicMs = (): number => harness.nowMs * speed + offsetMs * 7;
    const wallMs = (): number => Math.floor(startMs + harness.nowMs * speed + this.offsetMs);
    this.clock = new RingClock({ monotonicMs, wallMs, cpuMs: () => 0 });
  }
}

class Harness {
  nowMs = 1000;
  readonly machines: Machine[] = [];
  /** Returns the one-way latency of the next message. */
  latencyMs: () => number = () => 0.3;

  add(offsetMs: number, speed?: number): Machine {
    const machine = new Machine(this, offsetMs, speed);
    this.machines.push(machine);
    return machine;
  }

  /** Exchanges pings between all machines, then initializes or adjusts each clock. */
  round(): void {
    for (const [to, responder] of this.machines.entries()) {
      for (const sender of this.machines) {
        if (sender === responder) continue;
        const sentMs = sender.clock.monotonicMs();
        this.nowMs += this.latencyMs();
        const { clock, isServing } = responder;
        const report = { wallMs: clock.local.wallMs(), ringMs: clock.wallMs(), isServing };
        this.nowMs += this.latencyMs();
        sender.clock.record(to, report, sentMs);
      }
    }
    for (const [at, { clock, isServing }] of this.machines.entries()) {
      const others = [...this.machines.keys()].filter((one) => one !== at);
      if (isServing) clock.steer(others);
      else clock.initialize(others);
    }
    for (const machine of this.machines) machine.isServing = true;
  }

  advance(ms: number): void {
    for (let left = ms; left > 0; left -= pingEveryMs) {
      this.nowMs += pingEveryMs;
      this.round();
    }
  }

  get timesMs(): readonly number[] {
    return this.machines.map(({ clock }) => clock.wallMs() - startMs - Math.floor(this.nowMs));
  }
}

describe('RingClock', () => {
  it('is ready to initialize only after a fast ping to every member', () => {
    const harness = new Harness();
    const { clock } = harness.add(200);
    for (const offsetMs of [0, -100]) harness.add(offsetMs);
    const knows: boolean[] = [];
    for (const latencyMs of [30, 0.3]) {
      harness.latencyMs = () => latencyMs;
      harness.round();
      knows.push(clock.hasPreciseReadings([1, 2]));
    }
    expect(knows).to.deep.equal([false, true]);
  });

  let harness: Harness;

  beforeEach(() => {
    harness = new Harness();
  });

  it('reports a large offset only on the machine whose clock is wrong', () => {
    const seen = (...offsetsMs: readonly number[]): readonly number[] => {
      harness = new Harness();
      for (const offsetMs of offsetsMs) harness.add(offsetMs);
      harness.round();
      return harness.machines.map(({ clock }) => Math.round(clock.offsetMs / 1000));
    };
    expect(seen(0, -2 * hourMs, 0)).to.deep.equal([0, -7200, 0]);
    expect(seen(0, 2 * hourMs, 0)).to.deep.equal([0, 7200, 0]);
    expect(seen(0, 2 * hourMs), 'in a ring of two').to.deep.equal([-7200, 7200]);
  });

  it('stays monotonic and within the reported spread on all members', async () => {
    const machine = fc.record({
      offsetMs: fc.integer({ min: -400, max: 400 }),
      speed: fc.double({ min: 1 - 1e-4, max: 1 + 1e-4, noNaN: true }),
    });
    const latenciesMs = fc.iterator(
      fc.oneof(
        { weight: 20, arbitrary: fc.double({ min: 0.05, max: 0.5, noNaN: true }) },
        { weight: 1, arbitrary: fc.double({ min: 1, max: 40, noNaN: true }) },
      ),
      { minLength: Number.POSITIVE_INFINITY },
    );
    await fc.assert(
      fc.property(
        fc.array(machine, { minLength: 2, maxLength: 5 }),
        latenciesMs,
        (machines, latencies) => {
          harness = new Harness();
          harness.latencyMs = () => latencies.next().value as number;
          for (const { offsetMs, speed } of machines) harness.add(offsetMs, speed);
          harness.round();
          for (let round = 0; round < 50; round += 1) {
            harness.advance(pingEveryMs);
            const { timesMs } = harness;
            for (const [at, one] of harness.machines.entries()) {
              const apartMs = timesMs.map((ms) => Math.abs(ms - (timesMs[at] ?? 0)));
              expect(one.clock.spreadMs).to.be.at.least(Math.max(...apartMs));
              expect(one.clock.wallMs()).to.be.at.least(one.lastReadMs);
              one.lastReadMs = one.clock.wallMs();
            }
          }
          for (const { clock } of harness.machines) expect(clock.spreadMs).to.be.below(30);
        },
      ),
      { seed: 1, numRuns: 100 },
    );
  });

  it('ignores a jump in one wall clock but follows a jump in the majority', () => {
    const [first, second] = [harness.add(0), harness.add(20), harness.add(-20)];
    harness.advance(500);
    first.offsetMs = hourMs;
    harness.advance(2000);
    for (const ms of harness.timesMs) expect(ms).to.be.within(-25, 25);
    second.offsetMs = hourMs;
    harness.advance(500);
    for (const ms of harness.timesMs) expect(ms).to.be.within(hourMs - 25, hourMs + 25);
    for (const { clock } of harness.machines) expect(clock.spreadMs).to.be.below(5);
    for (const machine of harness.machines) machine.offsetMs = 0;
    harness.advance(500);
    for (const ms of harness.timesMs)
      expect(ms, 'after the clocks are corrected').to.be.within(-25, 25);
  });

  it('returns a distinct microsecond value for each call', () => {
    const { clock } = harness.add(0);
    const timesUs = [clock.timeUs(), clock.timeUs()];
    harness.nowMs += 1;
    timesUs.push(clock.timeUs());
    const firstUs = 1000 * (startMs + 1000);
    expect(timesUs).to.deep.equal([firstUs, firstUs + 1, firstUs + 1000]);
  });

  it('keeps ring time steady when the wall clocks of two nodes disagree', () => {
    const first = harness.add(0);
    harness.add(10);
    harness.advance(500);
    first.offsetMs = -hourMs;
    harness.advance(2000);
    for (const ms of harness.timesMs) expect(ms).to.be.within(-5, 15);
  });

  it('gives joining nodes the ring time, then slews toward the median wall clock', () => {
    harness.add(300);
    harness.machines[0]?.clock.steer([]);
    harness.advance(100);
    harness.add(0);
    harness.add(0);
    harness.advance(200);
    for (const ms of harness.timesMs) expect(ms).to.be.within(295, 300);
    harness.advance(hourMs / 4);
    for (const ms of harness.timesMs) expect(ms).to.be.within(-2, 2);
  });

  it('uses the local wall clock in a single-node ring', () => {
    const { clock } = harness.add(0);
    harness.add(100);
    harness.advance(500);
    clock.useLocalClock();
    expect([clock.wallMs(), clock.spreadMs]).to.deep.equal([clock.local.wallMs(), 0]);
  });
});
