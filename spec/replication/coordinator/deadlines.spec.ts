import { expect } from 'chai';
import { RedisError } from '../../../lib/base/errors.ts';
import { withStartDeadline } from '../../../lib/replication/coordinator/common/deadlines.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';

describe('start deadline of a forwarded request', () => {
  it('lets the request start before the sender times out, but not after', async () => {
    const time = new VirtualTime(1);
    let begun = 0;
    const begin = withStartDeadline(time.system(), 100, () => {
      begun += 1;
    });
    await time.advance(99);
    await begin();
    await time.advance(2);
    expect(begin).to.throw(RedisError, 'timed out before it could start');
    expect(begun).to.equal(1);
  });
});
