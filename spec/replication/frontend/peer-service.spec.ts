/** Tests the peer request handlers with raw messages. */

import { expect } from 'chai';
import { CodecError } from '../../../lib/base/byte-reader.ts';
import { peerKinds } from '../../../lib/cluster/transport/peer-messages.ts';
import { plainSibling, type Record } from '../../../lib/model/causal/record.ts';
import { makeVersionVector } from '../../../lib/model/causal/version-vector.ts';
import { headerForWrite } from '../../../lib/replication/messaging/message-header.ts';
import {
  decodeReplicateResponse,
  encodeReplicate,
  replicateFlags,
} from '../../../lib/replication/messaging/replicate-messages.ts';
import { recordKeyOf } from '../../storage/replica/replica-harness.ts';
import { nodeIdOf, ReplicationHarness } from '../replication-harness.ts';

describe('PeerService', () => {
  it('rejects a count or random-key request without a database number', async () => {
    const harness = await ReplicationHarness.of(1, 'abc');
    const request = {
      from: nodeIdOf('b'),
      fromHost: 'b',
      body: Buffer.alloc(0),
      ageMs: 0,
      sendPart: () => {},
    };
    for (const kind of [peerKinds.count, peerKinds.randomKey]) {
      const handler = harness.node('a').handlers.get(kind);
      expect(() => handler?.(request)).to.throw(CodecError, 'truncated');
    }
    await harness.end();
  });

  it('returns an intact merged record after the request buffer has been reused', async () => {
    const harness = await ReplicationHarness.of(2, 'abc');
    const { deps, handlers } = harness.node('a');
    const recordKey = recordKeyOf('k');
    const held = plainSibling({ actor: 5, timestamp: 50 }, Buffer.from('value'));
    const concurrentRecord = (actor: number): Record => ({
      vv: makeVersionVector([held.dot, { actor, timestamp: 9 }]),
      siblings: [held],
    });
    await harness.time.run(deps.replica.merge(recordKey, concurrentRecord(1)));
    const { returnMerged } = replicateFlags;
    const body = encodeReplicate(
      headerForWrite(deps, recordKey),
      returnMerged,
      concurrentRecord(2),
    );
    const request = { from: nodeIdOf('b'), fromHost: 'b', body, ageMs: 0, sendPart: () => {} };
    const response = handlers.get(peerKinds.replicate)?.(request);
    // The transport reuses the frame's buffer after the tick.
    body.fill(0xdd);
    const merged = decodeReplicateResponse(Buffer.from((await harness.time.run(response)) ?? ''));
    expect(merged?.vv).to.have.length(3);
    expect(merged?.siblings.map(({ bytes }) => bytes.toString())).to.deep.equal(['value']);
    await harness.end();
  });
});
