/** Tests how a node detects that its clock is wrong, and how it reacts. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import {
  ClockSkewMonitor,
  clockSkewMs,
  maxClockSkewMs,
} from '../../../lib/cluster/membership/clock-skew-monitor.ts';
import { RecordingLog } from '../../support/logs.ts';

const monthMs = 30 * 86_400_000;

describe('ClockSkewMonitor', () => {
  let log: RecordingLog;
  let monitor: ClockSkewMonitor;

  beforeEach(() => {
    log = new RecordingLog();
    monitor = new ClockSkewMonitor(log);
  });

  it('treats the majority of clocks as correct, however wrong the rest are', async () => {
    const clocks = fc.record({
      right: fc.array(fc.integer({ min: -400, max: 400 }), { minLength: 2, maxLength: 9 }),
      wrong: fc.array(fc.integer({ min: -monthMs, max: monthMs }), { maxLength: 8 }),
    });
    await fc.assert(
      fc.property(clocks, ({ right, wrong }) => {
        const all = [...right, ...wrong.slice(0, right.length - 1)];
        for (const [index, own] of all.entries()) {
          const errorMs = clockSkewMs(all.flatMap((at, one) => (one === index ? [] : own - at)));
          const isRight = Math.abs(errorMs) <= maxClockSkewMs;
          if (index < right.length) expect(isRight).to.equal(true);
          else if (Math.abs(own) > 400 + maxClockSkewMs) expect(isRight).to.equal(false);
        }
      }),
      { seed: 1, numRuns: 300 },
    );
  });

  it('rejects writes on a node with a skewed clock until it is corrected', () => {
    monitor.check([monthMs, monthMs]);
    monitor.check([monthMs, monthMs]);
    expect(monitor.refusal).to.deep.equal({
      scope: 'writes',
      text:
        'CLUSTERDOWN the clock of this node is 2592000 s ahead of the other members; ' +
        'writes are refused until it is corrected',
    });
    monitor.check([-5000, -5000]);
    expect(monitor.refusal?.text, 'set too far back').to.include('5 s behind');
    expect(log.lines).to.have.length(1);
    monitor.check([monthMs]);
    expect(
      monitor.refusal,
      'a single remaining peer that disagrees does not clear the error',
    ).to.not.equal(undefined);
    monitor.check([3, -3]);
    expect(monitor.refusal).to.equal(undefined);
  });

  it('warns once but keeps accepting writes when the clocks of two nodes disagree', () => {
    for (const offsetMs of [monthMs, monthMs, -monthMs]) monitor.check([offsetMs]);
    expect([monitor.refusal, log.lines.length]).to.deep.equal([undefined, 1]);
  });
});
