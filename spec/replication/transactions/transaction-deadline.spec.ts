import { expect } from 'chai';
import { TimeoutQueue } from '../../../lib/replication/coordinator/common/timeout-queue.ts';
import type { RingCoordinatorDeps } from '../../../lib/replication/coordinator/ring-coordinator.ts';
import { TransactionDeadline } from '../../../lib/replication/transactions/transaction-deadline.ts';
import { ManualTime } from '../../support/manual-time.ts';

const timeoutMs = 1000;

/**
 * Returns when a transaction times out if it commits `recordCount` records 900 ms after arriving,
 * or never commits. `loadMs` is how long its collections take to load.
 */
async function endsAtMs(recordCount: number | 'never', loadMs = 0): Promise<number> {
  const time = new ManualTime();
  const system = time.system();
  const sinceMs = time.monotonicMs();
  let endedAtMs = 0;
  const deps = {
    system,
    settings: () => ({ timeoutMs }),
    deadline: new TimeoutQueue(system, () => timeoutMs),
  };
  const isLoading = (): boolean => time.monotonicMs() - sinceMs < loadMs;
  const timeOut = (): void => {
    endedAtMs = time.monotonicMs() - sinceMs;
  };
  const deadline = new TransactionDeadline(deps as unknown as RingCoordinatorDeps, {
    sinceMs,
    isLoading,
    timeOut,
  });
  await time.advance(900);
  if (recordCount !== 'never') deadline.renew(recordCount);
  for (let ms = 0; endedAtMs === 0 && ms < 20_000; ms += 50) await time.advance(50);
  return endedAtMs;
}

describe('transaction deadline', () => {
  it('restarts when the transaction begins to commit', async () => {
    expect(await endsAtMs(1)).to.be.within(1900, 2000);
  });

  it('is extended by one millisecond per record for a large commit', async () => {
    expect(await endsAtMs(5000)).to.be.within(6900, 7000);
  });

  it('is extended while a collection loads, but expires before the forwarding node times out', async () => {
    expect(await endsAtMs('never')).to.be.within(1000, 1100);
    expect(await endsAtMs('never', 1500)).to.be.within(2000, 2200);
    expect(await endsAtMs('never', 60_000)).to.be.within(3000, 3300);
  });
});
