import { expect } from 'chai';
import { DurationHistogram } from '../../../lib/commands/diagnostics/duration-histogram.ts';
import type { TrafficTotals } from '../../../lib/server/activity/activity-messages.ts';
import { TrafficHistory } from '../../../lib/server/console/traffic-history.ts';

/** `counts` maps a duration in milliseconds to a number of requests. */
function totals(counts: Record<number, number> = {}, errors = 0): TrafficTotals {
  const histogram = new DurationHistogram();
  for (const [ms, count] of Object.entries(counts)) {
    for (let added = 0; added < count; added += 1) histogram.add(Number(ms));
  }
  const durations = new Map<number, number>();
  histogram.addStepsTo(durations);
  return { commands: histogram.count, errors, durations };
}

/** Adds one sample every two seconds. */
function record(...samples: Record<string, TrafficTotals | undefined>[]): TrafficHistory {
  const history = new TrafficHistory();
  for (const [index, sample] of samples.entries()) {
    history.add(new Map(Object.entries(sample)), index * 2000, index * 2000);
  }
  return history;
}

describe('the traffic history', () => {
  it("computes rates and percentiles from all members' requests in the interval", () => {
    const { points, rates } = record(
      { a: totals({ 900: 500 }, 7), b: totals() },
      { a: totals({ 900: 500, 1: 980 }, 9), b: totals({ 10: 18, 100: 1, 500: 1 }, 4) },
    );
    expect(Object.fromEntries(rates)).to.deep.equal({ a: 490, b: 10 });
    expect(points).to.deep.equal([
      {
        atMs: 2000,
        requestsPerSecond: 500,
        errorsPerSecond: 3,
        p50Us: 1008,
        p99Us: 10_240,
        p999Us: 100_352,
      },
    ]);
  });

  it('has no latency for an idle interval', () => {
    const { points } = record({ a: totals({ 1: 5 }) }, { a: totals({ 1: 5 }) });
    expect(points[0]).to.include({ requestsPerSecond: 0, p50Us: null, p999Us: null });
  });

  it('counts from zero after a restart, even if the new total is higher', () => {
    const { points } = record({ a: totals({ 10: 6 }) }, { a: totals({ 1: 8 }) });
    expect(points[0]).to.include({ requestsPerSecond: 4, p999Us: 1008 });
  });

  it('averages the requests of a member over the time for which it was silent', () => {
    const { points } = record({ a: totals() }, { a: undefined }, { a: totals({ 100: 40 }) });
    expect(points[0]).to.include({ atMs: 4000, requestsPerSecond: 10, p50Us: 100_352 });
  });

  it('keeps one hour, and stays in order when the clock is set back', () => {
    const history = record(...Array.from({ length: 2000 }, () => ({ a: totals() })));
    expect(history.points).to.have.length(1800);
    history.add(new Map([['a', totals()]]), 401_000, 4_000_000);
    expect(history.points.map(({ atMs }) => atMs)).to.deep.equal([400_000, 401_000]);
  });
});
