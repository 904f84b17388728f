import { expect } from 'chai';
import { RedisError } from '../../../lib/base/errors.ts';
import { withStartDeadline } from '../../../lib/replication/coordinator/common/deadlines.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';

describe('start deadline of a forwarded request', () => {
  it('lets the request start before the sender times out, but not after', async () => {
    const time = new VirtualTime(1);
    let started = 0;
    const start = withStartDeadline(time.system(), 100, () => {
      started += 1;
    });
    await time.advance(99);
    await start();
    await time.advance(2);
    expect(start).to.throw(RedisError, 'timed out before it could start');
    expect(started).to.equal(1);
  });
});
