import { expect } from 'chai';
import { DelayLine } from '../../../lib/replication/coordinator/common/delay-line.ts';
import type { RingCoordinatorDeps } from '../../../lib/replication/coordinator/ring-coordinator.ts';
import { UnitDeadline } from '../../../lib/replication/transactions/unit-deadline.ts';
import { ManualTime } from '../../support/manual-time.ts';

const timeoutMs = 1000;

/**
 * When a unit runs out of time that decides on so many records 900 ms after it came, or never.
 * `loadMs`: for how long its elements are being read.
 */
async function endsAtMs(recordCount: number | 'never', loadMs = 0): Promise<number> {
  const time = new ManualTime();
  const system = time.system();
  const sinceMs = time.monotonicMs();
  let endedAtMs = 0;
  const parts = {
    system,
    settings: () => ({ timeoutMs }),
    deadline: new DelayLine(system, () => timeoutMs),
  };
  const isLoading = (): boolean => time.monotonicMs() - sinceMs < loadMs;
  const timeOut = (): void => {
    endedAtMs = time.monotonicMs() - sinceMs;
  };
  const deadline = new UnitDeadline(parts as unknown as RingCoordinatorDeps, {
    sinceMs,
    isLoading,
    timeOut,
  });
  await time.advance(900);
  if (recordCount !== 'never') deadline.renew(recordCount);
  for (let ms = 0; endedAtMs === 0 && ms < 20_000; ms += 50) await time.advance(50);
  return endedAtMs;
}

describe('the time of a unit of work', () => {
  it('begins anew with its decision', async () => {
    expect(await endsAtMs(1)).to.be.within(1900, 2000);
  });

  it('is longer by a millisecond for each of many records that it stores', async () => {
    expect(await endsAtMs(5000)).to.be.within(6900, 7000);
  });

  it('begins anew while its elements are being read, but ends before its sender gives up', async () => {
    expect(await endsAtMs('never')).to.be.within(1000, 1100);
    expect(await endsAtMs('never', 1500)).to.be.within(2000, 2200);
    expect(await endsAtMs('never', 60_000)).to.be.within(3000, 3300);
  });
});
