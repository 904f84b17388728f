import { expect } from 'chai';
import {
  maxRetryKeysInFlight,
  type RetryingClient,
  RetryPacer,
} from '../../../lib/replication/transactions/paced-tries.ts';
import { ManualTime } from '../../support/manual-time.ts';

function crowd(count: number, keysCount = 1, isNeeded = (_: number): boolean => true) {
  const time = new ManualTime();
  const triers = Array.from({ length: count }, () => ({ keys: Array(keysCount) }));
  const begun: RetryingClient[] = [];
  const tries = new RetryPacer<RetryingClient>(time.system(), (trier) => {
    if (!isNeeded(triers.indexOf(trier as (typeof triers)[number]))) return false;
    begun.push(trier);
    return true;
  });
  for (const trier of triers) tries.add(trier);
  return { time, triers, begun, tries };
}

describe('RetryPacer', () => {
  it('starts retries in order as earlier retries finish', async () => {
    const { time, triers, begun, tries } = crowd(200);
    await time.advance(100);
    expect(begun).to.have.ordered.members(triers.slice(0, maxRetryKeysInFlight));
    for (const trier of begun.slice(0, 5)) tries.finish(trier);
    await time.advance(60);
    expect(begun).to.have.ordered.members(triers.slice(0, maxRetryKeysInFlight + 5));
  });

  it('limits retries by key count, but always allows one', async () => {
    const { time, begun } = crowd(10, 10 * maxRetryKeysInFlight);
    await time.advance(100);
    expect(begun).to.have.lengthOf(1);
  });

  it('is not blocked indefinitely by retries that never finish', async () => {
    const { time, triers, begun } = crowd(200);
    await time.advance(2000);
    expect(begun).to.have.ordered.members(triers);
    expect(time.pendingTimers).to.equal(0);
  });

  it('does not count retries that are no longer needed toward the limit', async () => {
    const { time, triers, begun } = crowd(200, 1, (at) => at >= 190);
    await time.advance(20);
    expect(begun).to.have.ordered.members(triers.slice(190));
  });

  it('cancels its timer when the last client is removed', () => {
    const { time, triers, tries } = crowd(3);
    for (const trier of triers) tries.remove(trier);
    expect(time.pendingTimers).to.equal(0);
  });
});
