import { expect } from 'chai';
import * as fc from 'fast-check';
import {
  HybridClock,
  timestampFromMs,
  timestampToMs,
} from '../../../lib/model/causal/hybrid-clock.ts';

const wallMs = Date.UTC(2026, 5, 1);

describe('hybrid logical clock', () => {
  it('counts 4096 timestamps per millisecond since 2020', () => {
    expect(timestampFromMs(Date.UTC(2020, 0, 1))).to.equal(0);
    expect(timestampFromMs(Date.UTC(2020, 0, 1) + 3)).to.equal(3 * 4096);
    expect(timestampFromMs(0)).to.equal(0);
    expect(timestampToMs(timestampFromMs(wallMs) + 4095)).to.equal(wallMs);
    expect(Number.isSafeInteger(timestampFromMs(Date.UTC(2089, 0, 1)))).to.equal(true);
  });

  it('strictly increases despite wall clock jumps and remote timestamps', async () => {
    const offsetMs = fc.integer({ min: -3_600_000, max: 3_600_000 });
    const event = fc.tuple(fc.constantFrom('tick', 'observe', 'lift'), offsetMs, offsetMs);
    await fc.assert(
      fc.property(fc.array(event, { maxLength: 60, size: 'max' }), (events) => {
        const clock = new HybridClock(0);
        let last = clock.last;
        for (const [kind, ownMs, foreignMs] of events) {
          const foreign = timestampFromMs(wallMs + foreignMs);
          if (kind === 'observe') clock.observe(foreign, wallMs + ownMs);
          if (kind === 'lift') clock.advanceTo(foreign);
          expect(clock.last).to.be.at.least(last);
          const next = clock.tick(wallMs + ownMs);
          expect(next).to.be.above(last).and.equal(clock.last);
          expect(next).to.be.at.least(timestampFromMs(wallMs + ownMs));
          last = next;
        }
      }),
    );
  });

  it('carries a burst of ticks into later milliseconds, then follows the wall clock again', () => {
    const clock = new HybridClock(0);
    for (let count = 0; count < 10_000; count += 1) clock.tick(wallMs);
    expect(clock.last).to.equal(timestampFromMs(wallMs) + 9_999);
    expect(clock.tick(wallMs + 2)).to.equal(timestampFromMs(wallMs) + 10_000);
    expect(clock.tick(wallMs + 3)).to.equal(timestampFromMs(wallMs + 3));
  });

  it('continues from the last timestamp when the wall clock steps back', () => {
    const clock = new HybridClock(0);
    const before = clock.tick(wallMs);
    expect(clock.tick(wallMs - 86_400_000)).to.equal(before + 1);
  });

  it('issues its first timestamp above the initial value', () => {
    const ceiling = timestampFromMs(wallMs + 10_000);
    expect(new HybridClock(ceiling).tick(wallMs)).to.equal(ceiling + 1);
  });

  it('advances to a remote timestamp only if it is at most one second ahead', () => {
    const clock = new HybridClock(0);
    clock.tick(wallMs);
    expect(clock.observe(timestampFromMs(wallMs + 1000), wallMs)).to.equal(true);
    expect(clock.tick(wallMs)).to.equal(timestampFromMs(wallMs + 1000) + 1);
    expect(clock.observe(timestampFromMs(wallMs + 1001), wallMs)).to.equal(false);
    expect(clock.observe(timestampFromMs(wallMs + 31_536_000_000), wallMs)).to.equal(false);
    expect(clock.last).to.equal(timestampFromMs(wallMs + 1000) + 1);
    expect(clock.observe(timestampFromMs(wallMs - 5000), wallMs)).to.equal(true);
    expect(clock.last).to.equal(timestampFromMs(wallMs + 1000) + 1);
  });

  it('advances to a flush timestamp without a skew limit and never moves back', () => {
    const clock = new HybridClock(0);
    clock.advanceTo(timestampFromMs(wallMs + 60_000));
    clock.advanceTo(5);
    expect(clock.tick(wallMs)).to.equal(timestampFromMs(wallMs + 60_000) + 1);
  });

  it('throws instead of issuing a timestamp that is not a safe integer', () => {
    const clock = new HybridClock(Number.MAX_SAFE_INTEGER);
    expect(() => clock.tick(wallMs)).to.throw('run out of timestamps');
    expect(() => clock.advanceTo(2 ** 53)).to.throw('safe integer');
    expect(() => new HybridClock(-1)).to.throw('initial timestamp must be');
  });
});
