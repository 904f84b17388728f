import { expect } from 'chai';
import { repairNeededFrom } from '../../../lib/cluster/regions/progress-core.ts';
import { RemoteRegion } from '../../../lib/cluster/regions/remote-region.ts';
import type { Transport } from '../../../lib/cluster/transport/transport.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';

describe('a gap in the stream to a region', () => {
  for (const [when, stepMs] of [
    ['after the last progress report', 10],
    ['in the millisecond of the last progress report', 0],
    ['after a small correction of the clock', -50],
    ['after the clock has stepped back', -5000],
  ] as const) {
    it(`requires a repair if it occurs ${when}`, () => {
      const time = new VirtualTime(1);
      const remote = new RemoteRegion(
        { id: 1, name: 'west' },
        {} as Transport,
        time.system().clock.wallMs,
      );
      const needsRepair = (deliveredMs: number): boolean => {
        const progress = { streamedUpToMs: deliveredMs, repairedAtMs: 0, unsettledAtMs: 0 };
        const members = [{ ...progress, gapAtMs: remote.gapAtMs }];
        return repairNeededFrom(members, deliveredMs) !== undefined;
      };
      time.stepWall(60_000);
      const deliveredMs = remote.claimProgress();
      expect(needsRepair(deliveredMs)).to.equal(false);
      time.stepWall(stepMs);
      remote.reportGap();
      expect(needsRepair(deliveredMs)).to.equal(true);
    });
  }
});
