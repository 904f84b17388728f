import { expect } from 'chai';
import { AppendLatency } from '../../../lib/storage/engine/level/append-latency.ts';

describe('log appends', () => {
  for (const [title, waitsMs, asyncMs] of [
    ['for a short time after one stall', [60], 1200],
    ['for longer after several stalls', [60, 5, 100], 3200],
    ['for ten seconds at most', [400, 400, 60_000], 10_000],
  ] as const) {
    it(`use the thread pool ${title}`, () => {
      const latency = new AppendLatency(true);
      for (const ms of waitsMs) latency.record(ms, 1000);
      expect(latency.mayBlock(999 + asyncMs)).to.equal(false);
      expect(latency.mayBlock(1000 + asyncMs)).to.equal(true);
    });
  }

  it('stay synchronous on a fast disk', () => {
    const latency = new AppendLatency(true);
    latency.record(50, 1000);
    expect(latency.mayBlock(1000)).to.equal(true);
  });

  it('never block if that is forbidden', () => {
    const latency = new AppendLatency(false);
    latency.record(100, 1000);
    expect(latency.mayBlock(1e9)).to.equal(false);
  });
});
