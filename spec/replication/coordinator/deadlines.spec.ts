import { expect } from 'chai';
import { RedisError } from '../../../lib/base/errors.ts';
import { whileAwaited } from '../../../lib/replication/coordinator/common/deadlines.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';

describe('a request that has to wait at another node', () => {
  it('begins there while its sender waits, and never afterwards', async () => {
    const time = new VirtualTime(1);
    let begun = 0;
    const begin = whileAwaited(time.system(), 100, () => {
      begun += 1;
    });
    await time.advance(99);
    await begin();
    await time.advance(2);
    expect(begin).to.throw(RedisError, 'too late');
    expect(begun).to.equal(1);
  });
});
