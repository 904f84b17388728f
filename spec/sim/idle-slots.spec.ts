import { expect } from 'chai';
import { peerKinds } from '../../lib/cluster/transport/peer-messages.ts';
import type { Transport } from '../../lib/cluster/transport/transport.ts';
import { decodeOrderedMessage } from '../../lib/replication/ordered/ordered-messages.ts';
import { SimRing } from './sim-ring.ts';

describe('elections for idle slots', () => {
  it('win the slots of many keys in few rounds, and take none from another coordinator', async () => {
    const ring = await new SimRing(1, { nodes: 3, directives: { partitions: '1024' } }).bootstrap();
    await ring.time.advance(2000);
    let prepares = 0;
    for (const node of ring.present) {
      const transport = ring.at(node).transport as Transport;
      const call = transport.call.bind(transport);
      transport.call = (peer, kind, body, ...rest) => {
        if (kind === peerKinds.consensus && decodeOrderedMessage(body).request.op === 'prepare')
          prepares += 1;
        return call(peer, kind, body, ...rest);
      };
    }
    const keys = 800;
    async function countElections(expected: number) {
      prepares = 0;
      for (let at = 0; at < keys; at += 1)
        expect(await ring.run(0, 'INCR', `key:${at}`)).to.equal(expected);
      return prepares / 2;
    }
    expect(await countElections(1)).to.be.within(3, keys / 2);
    expect(await countElections(2)).to.equal(0);
  });
});
