import { expect } from 'chai';
import { peerMessages } from '../../../lib/cluster/transport/peer-messages.ts';
import { PeerTransport } from '../../../lib/cluster/transport/peer-transport.ts';
import { SimRing } from '../../sim/sim-ring.ts';

describe('the table of peer messages', () => {
  const types = Object.entries(peerMessages);

  it('gives each message a number of its own, and reuses no retired one', () => {
    const kinds = [...types.map(([, { kind }]) => kind), 13, 20, 23, 27, 52, 70, 73];
    expect(new Set(kinds).size).to.equal(kinds.length);
  });

  it('keeps every request that is not open from a node outside the ring', async () => {
    const ring = await new SimRing(1, {
      nodes: 2,
      directives: { 'cluster-enabled': 'yes', region: 'east' },
    }).bootstrap();
    const memberId = (await ring.info(0)).get('node_id') ?? '';
    const stranger = new PeerTransport(ring.network.sockets('stranger'), ring.time.system(), {
      clusterName: 'sim',
      secret: 'sim',
      binds: ['stranger'],
      port: 17_000,
      maxFrameBytes: 1024 * 1024,
    });
    await ring.time.run(stranger.start(Buffer.alloc(20, 7)));
    stranger.dial({ host: 'n1', port: stranger.port });
    await ring.until(() => stranger.isConnected(memberId), 5000, 'the stranger is connected');
    for (const [name, { kind, access }] of types) {
      // A simulated ring without a source has no handler for imports.
      if (access === 'open' || name === 'importState') continue;
      const reply = stranger
        .call(memberId, kind, Buffer.alloc(0), 1000)
        .then(() => 'accepted', String);
      expect(await ring.time.run(reply), name).to.match(/no (longer a )?member of th(is|e) ring/);
    }
  });
});
