/** Message orders in strict mode that are too rare for the random plans to reach reliably. */

import { expect } from 'chai';
import { Deferred, noop } from '../../lib/base/maybe-promise.ts';
import { peerKinds } from '../../lib/cluster/transport/peer-messages.ts';
import { PeerError, type Transport } from '../../lib/cluster/transport/transport.ts';
import { SimRing } from './sim-ring.ts';

describe('races in ordered commit', () => {
  let ring: SimRing;
  /** The owners of the tag `{k}`, in order of preference. */
  let [coordinator, second, third] = [0, 0, 0];

  beforeEach(async () => {
    ring = await new SimRing(1, { nodes: 3, directives: { 'quorum-strict': 'yes' } }).bootstrap();
    await ring.time.advance(3000);
    const owners = (await ring.run(0, 'DYN.RING', 'OWNERS', 'k')) as string[];
    [coordinator = 0, second = 0, third = 0] = owners.map((name) => Number(name.slice(1)) - 1);
  });

  const idOf = async (node: number) => (await ring.info(node)).get('node_id');

  it('does not run a first attempt that arrives after its retry', async () => {
    expect(await ring.run(third, 'INCR', 'k')).to.equal(1);
    const transport = ring.at(third).transport as Transport;
    const call = transport.call.bind(transport);
    const coordinatorId = await idOf(coordinator);
    const link = [ring.at(third).host, ring.at(coordinator).host] as const;
    // The first attempt stays in the network, while its sender takes the connection for lost.
    ring.network.hold(...link);
    let firstAttempt: Deferred<Buffer> | undefined;
    transport.call = (peer, kind, ...rest) => {
      if (kind !== peerKinds.forward || peer !== coordinatorId) return call(peer, kind, ...rest);
      firstAttempt ??= call(peer, kind, ...rest);
      const lost = new Deferred<Buffer>();
      ring.time.timers().after(1, () => lost.reject(new PeerError('lost')));
      return lost;
    };
    expect(await ring.run(third, 'INCR', 'k')).to.equal(2);
    ring.network.release(...link);
    expect(await ring.time.run(Promise.resolve(firstAttempt))).to.be.instanceOf(Buffer);
    expect(await ring.run(third, 'GET', 'k')).to.equal('2');
  });

  it('keeps a write that follows a flush although the clock has stepped back', async () => {
    expect(await ring.run(coordinator, 'SET', 'k', 'old')).to.equal('+OK');
    expect(await ring.run(coordinator, 'FLUSHDB')).to.equal('+OK');
    ring.at(coordinator).offsetMs -= 300;
    for (let count = 1; count <= 3; count += 1) {
      expect(await ring.run(coordinator, 'INCR', 'k')).to.equal(count);
      expect(await ring.run(third, 'GET', 'k')).to.equal(`${count}`);
    }
  });

  it('shows all keys of a transaction once a read has seen one of them', async () => {
    expect(await ring.run(coordinator, 'MSET', '{k}a', 'old', '{k}b', 'old')).to.equal('+OK');
    await ring.time.advance(100);
    // One follower applies the proposal, and the coordinator does not learn that it is chosen.
    const transport = ring.at(coordinator).transport as Transport;
    const call = transport.call.bind(transport);
    const follower = await idOf(second);
    transport.call = (peer, kind, ...rest) => {
      if (kind !== peerKinds.consensus) return call(peer, kind, ...rest);
      if (peer === follower) call(peer, kind, ...rest).listen(noop, noop);
      const lost = new Deferred<Buffer>();
      ring.time.timers().after(200, () => lost.reject(new PeerError('timeout')));
      return lost;
    };
    void ring.connect(coordinator).send('MSET', '{k}a', 'new', '{k}b', 'new');
    await ring.time.advance(10);
    expect(await ring.run(second, 'GET', '{k}a')).to.equal('new');
    transport.call = call;
    ring.pause(second);
    expect(await ring.run(third, 'GET', '{k}b')).to.equal('new');
  });
});
