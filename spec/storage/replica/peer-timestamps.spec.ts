import { expect } from 'chai';
import { HybridClock, timestampFromMs } from '../../../lib/model/causal/hybrid-clock.ts';
import { PeerTimestamps } from '../../../lib/storage/replica/peer-timestamps.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';
import { RecordingLog } from '../../support/logs.ts';

describe('PeerTimestamps', () => {
  it('warns about a future timestamp only if a peer restart cannot explain it', () => {
    const system = new VirtualTime(1).system();
    const log = new RecordingLog();
    const timestamps = new PeerTimestamps({ ...system, log }, new HybridClock(0));
    const nowMs = system.clock.wallMs();
    const observe = (aheadMs: number) => {
      timestamps.observe([{ actor: 1, timestamp: timestampFromMs(nowMs + aheadMs) }]);
      return [timestamps.skewedRecords, log.warnings.length];
    };
    expect(observe(900)).to.deep.equal([0, 0]);
    expect(observe(11_000)).to.deep.equal([1, 0]);
    expect(observe(60_000)).to.deep.equal([2, 1]);
  });

  it('does not warn again when the same skewed timestamp is received repeatedly', async () => {
    const time = new VirtualTime(1);
    const system = time.system();
    const log = new RecordingLog();
    const timestamps = new PeerTimestamps({ ...system, log }, new HybridClock(0));
    const timestamp = timestampFromMs(system.clock.wallMs() + 30 * 86_400_000);
    for (let minute = 0; minute < 5; minute += 1) {
      timestamps.observe([{ actor: 1, timestamp }]);
      await time.advance(61_000);
    }
    expect(log.warnings).to.have.length(1);
    timestamps.observe([{ actor: 1, timestamp: timestamp + 1 }]);
    expect(log.warnings).to.have.length(2);
  });

  it('advances the clock past that of a replaced coordinator by at most 15 seconds', () => {
    const system = new VirtualTime(1).system();
    const clock = new HybridClock(0);
    const timestamps = new PeerTimestamps(system, clock);
    const nowMs = system.clock.wallMs();
    timestamps.advanceTo(timestampFromMs(nowMs + 9000));
    expect(clock.tick(nowMs)).to.equal(timestampFromMs(nowMs + 9000) + 1);
    timestamps.advanceTo(timestampFromMs(nowMs + 30 * 86_400_000));
    expect(clock.last).to.equal(timestampFromMs(nowMs + 15_000));
  });
});
