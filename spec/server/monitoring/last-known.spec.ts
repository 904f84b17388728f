import { expect } from 'chai';
import { Deferred } from '../../../lib/base/maybe-promise.ts';
import { LastKnown, refreshWaitMs } from '../../../lib/server/monitoring/last-known.ts';
import { ManualTime } from '../../support/manual-time.ts';

describe('LastKnown', () => {
  it('keeps the previous value when the source fails', async () => {
    const value = new LastKnown<number>(new ManualTime());
    expect(await value.refresh(async () => 1)).to.equal(1);
    expect(await value.refresh(() => Promise.reject(new Error('failed')))).to.equal(1);
    expect(await value.refresh(async () => 2)).to.equal(2);
  });

  it('stops waiting for a slow source, and does not query it twice at a time', async () => {
    const time = new ManualTime();
    const value = new LastKnown<number>(time);
    await value.refresh(async () => 1);
    const slow = new Deferred<number>();
    const first = value.refresh(async () => slow);
    await time.advance(refreshWaitMs);
    expect(await first).to.equal(1);
    const second = value.refresh(async () => 3);
    slow.resolve(2);
    expect(await second).to.equal(2);
  });
});
