/** Tests the peer request handlers with raw messages. */
import { expect } from 'chai';
import { CodecError } from '../../../lib/base/byte-reader.ts';
import { plainSibling, type Record } from '../../../lib/model/causal/record.ts';
import { makeVersionVector } from '../../../lib/model/causal/version-vector.ts';
import { headerForWrite } from '../../../lib/replication/coordinator/common/heads.ts';
import { coordinatorKinds } from '../../../lib/replication/coordinator/common/peer-kinds.ts';
import {
  decodeReplicateResponse,
  encodeReplicate,
  replicateFlags,
} from '../../../lib/replication/coordinator/common/replicate-messages.ts';
import { placeOf } from '../../storage/replica/replica-rig.ts';
import { idOf, SmallWorld } from './small-world.ts';

describe('PeerService', () => {
  it('rejects a count or random-key request without a database number', async () => {
    const world = await SmallWorld.of(1, 'abc');
    const request = { from: idOf('b'), fromHost: 'b', body: Buffer.alloc(0), ageMs: 0 };
    for (const kind of [coordinatorKinds.count, coordinatorKinds.randomKey]) {
      const handler = world.node('a').handlers.get(kind);
      expect(() => handler?.(request)).to.throw(CodecError, 'truncated');
    }
    await world.end();
  });

  it('returns an intact merged record after the request buffer has been reused', async () => {
    const world = await SmallWorld.of(2, 'abc');
    const { parts, handlers } = world.node('a');
    const place = placeOf('k');
    const held = plainSibling({ actor: 5, stamp: 50 }, Buffer.from('value'));
    const beside = (actor: number): Record => ({
      vv: makeVersionVector([held.dot, { actor, stamp: 9 }]),
      siblings: [held],
    });
    await world.time.run(parts.replica.merge(place, beside(1)));
    const { returnMerged } = replicateFlags;
    const body = encodeReplicate(headerForWrite(parts, place), returnMerged, beside(2));
    const request = { from: idOf('b'), fromHost: 'b', body, ageMs: 0 };
    const answer = handlers.get(coordinatorKinds.replicate)?.(request);
    // The transport reuses the frame's buffer after the tick.
    body.fill(0xdd);
    const merged = decodeReplicateResponse(Buffer.from((await world.time.run(answer)) ?? ''));
    expect(merged?.vv).to.have.length(3);
    expect(merged?.siblings.map(({ bytes }) => bytes.toString())).to.deep.equal(['value']);
    await world.end();
  });
});
