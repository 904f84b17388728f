/** Tests that no node handles a message under a retired layout. */
import { expect } from 'chai';
import { RedisError } from '../../../lib/base/errors.ts';
import { PeerError } from '../../../lib/cluster/transport/transport.ts';
import {
  isStaleLayoutError,
  rejectStaleLayout,
} from '../../../lib/replication/messaging/message-header.ts';
import { KeyLocator } from '../../../lib/storage/records/record-key.ts';

const recordKey = new KeyLocator(Buffer.alloc(32, 7)).locate(0, Buffer.from('k'));

describe('layout version in a message header', () => {
  it('rejects an older layout and accepts the same or a newer one', () => {
    const header = (layout: number) => ({ recordKey, layout, flushTimestamp: 0 });
    expect(() => rejectStaleLayout(header(2), 3)).to.throw(
      RedisError,
      'STALE this node uses layout 3, but the request uses layout 2',
    );
    rejectStaleLayout(header(3), 3);
    rejectStaleLayout(header(4), 3);
  });

  it('recognizes only a STALE response from a peer as a stale-layout error', () => {
    expect(
      isStaleLayoutError(new PeerError('refused', 'STALE this node goes by layout 3')),
    ).to.equal(true);
    expect(isStaleLayoutError(new PeerError('refused', 'ERR this node is no owner'))).to.equal(
      false,
    );
    expect(isStaleLayoutError(new PeerError('timeout', 'no answer'))).to.equal(false);
    expect(isStaleLayoutError(new Error('STALE'))).to.equal(false);
  });
});
