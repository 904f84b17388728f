/** Tests when the expiry of a value becomes visible to clients. */
import { expect } from 'chai';
import { ExpiryBarrier } from '../../../lib/replication/coordinator/common/expiries.ts';
import { ManualTime } from '../../support/manual-time.ts';

const spreadMs = 5;

describe('ExpiryBarrier', () => {
  let time: ManualTime;
  let expiries: ExpiryBarrier;

  beforeEach(() => {
    time = new ManualTime();
    expiries = new ExpiryBarrier(time.system(), () => spreadMs);
  });

  const valueFor = (ms: number) => ({
    bytes: Buffer.from('x'),
    expireAtMs: ms === 0 ? 0 : time.wallMs() + ms,
  });

  it('reports a value as expired only after it has expired on all members', async () => {
    const value = valueFor(-1);
    const told: unknown[] = [];
    expect(value.expireAtMs).to.be.above(expiries.slowestClock.wallMs());
    void Promise.resolve(expiries.confirmValue(value)).then((shown) => told.push(shown));
    await time.advance(spreadMs - 2);
    expect(told).to.deep.equal([]);
    await time.advance(1);
    expect(told).to.deep.equal([undefined]);
    expect(value.expireAtMs).to.be.at.most(expiries.slowestClock.wallMs());
  });

  it('returns live and missing values without delay', () => {
    for (const value of [valueFor(0), valueFor(1), undefined]) {
      expect(expiries.confirmValue(value)).to.equal(value);
    }
  });

  it('waits until none of several values has expired within the clock skew', async () => {
    expect(expiries.waitUntilUnambiguous([valueFor(0), valueFor(1), valueFor(-spreadMs)])).to.equal(
      time.wallMs(),
    );
    const values = [valueFor(-3), valueFor(3)];
    const moment = Promise.resolve(expiries.waitUntilUnambiguous(values));
    await time.advance(20);
    // After 2 ms the first value has expired everywhere, and the second has 1 ms left.
    expect(await moment).to.equal((values[1]?.expireAtMs ?? 0) - 1);
  });
});
