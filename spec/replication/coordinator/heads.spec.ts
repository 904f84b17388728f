/** Tests that no node handles a message under a retired layout. */
import { expect } from 'chai';
import { RedisError } from '../../../lib/base/errors.ts';
import { PeerError } from '../../../lib/cluster/transport/transport.ts';
import { isStale, refuseStale } from '../../../lib/replication/coordinator/common/heads.ts';
import { KeyLocator } from '../../../lib/storage/records/place.ts';

const place = new KeyLocator(Buffer.alloc(32, 7)).locate(0, Buffer.from('k'));

describe('layout version in a message header', () => {
  it('rejects an older layout and accepts the same or a newer one', () => {
    const head = (layout: number) => ({ place, layout, flushStamp: 0 });
    expect(() => refuseStale(head(2), 3)).to.throw(
      RedisError,
      'STALE this node uses layout 3, but the request uses layout 2',
    );
    refuseStale(head(3), 3);
    refuseStale(head(4), 3);
  });

  it('recognizes only a STALE response from a peer as a stale-layout error', () => {
    expect(isStale(new PeerError('refused', 'STALE this node goes by layout 3'))).to.equal(true);
    expect(isStale(new PeerError('refused', 'ERR this node is no owner'))).to.equal(false);
    expect(isStale(new PeerError('timeout', 'no answer'))).to.equal(false);
    expect(isStale(new Error('STALE'))).to.equal(false);
  });
});
