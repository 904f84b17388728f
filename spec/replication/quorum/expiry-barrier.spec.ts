/** Tests when the expiry of a value becomes visible to clients. */

import { expect } from 'chai';
import { ExpiryBarrier } from '../../../lib/replication/quorum/expiry-barrier.ts';
import { ManualTime } from '../../support/manual-time.ts';

const skewMs = 5;

describe('ExpiryBarrier', () => {
  let time: ManualTime;
  let barrier: ExpiryBarrier;

  beforeEach(() => {
    time = new ManualTime();
    barrier = new ExpiryBarrier(time.system(), () => skewMs);
  });

  const valueWithTtl = (ms: number) => ({
    bytes: Buffer.from('x'),
    expireAtMs: ms === 0 ? 0 : time.wallMs() + ms,
  });

  it('reports a value as expired only after it has expired on all members', async () => {
    const value = valueWithTtl(-1);
    const results: unknown[] = [];
    expect(value.expireAtMs).to.be.above(barrier.slowestClock.wallMs());
    void Promise.resolve(barrier.confirmValue(value)).then((result) => results.push(result));
    await time.advance(skewMs - 2);
    expect(results).to.deep.equal([]);
    await time.advance(1);
    expect(results).to.deep.equal([undefined]);
    expect(value.expireAtMs).to.be.at.most(barrier.slowestClock.wallMs());
  });

  it('returns live and missing values without delay', () => {
    for (const value of [valueWithTtl(0), valueWithTtl(1), undefined]) {
      expect(barrier.confirmValue(value)).to.equal(value);
    }
  });

  it('delays a transaction only for a value that has expired within the clock skew', async () => {
    const waitFor = (ttlMs: number) =>
      barrier.waitIfAmbiguous(valueWithTtl(ttlMs).expireAtMs, time.wallMs());
    for (const ttlMs of [0, 1, -skewMs]) expect(waitFor(ttlMs)).to.equal(undefined);
    const wait = waitFor(-3);
    await time.advance(1);
    expect(wait?.pending).to.equal(true);
    await time.advance(1);
    expect(wait?.pending).to.equal(false);
  });
});
