/** Link renewal, and ring-wide users on nodes that start with missing or outdated users. */

import { expect } from 'chai';
import { peerKinds } from '../../lib/cluster/transport/peer-messages.ts';
import { nodeMetadataKey } from '../../lib/storage/engine/keys.ts';
import { simulateSeed } from './kinds.ts';
import { SimRing } from './sim-ring.ts';

describe('the security workloads', () => {
  for (const kind of ['renewals', 'users'] as const) {
    it(`find no violation in ${kind}`, async () => {
      for (const seed of [1, 2, 3])
        expect((await simulateSeed(seed, kind)).failures, `seed ${seed}`).to.deep.equal([]);
    });
  }
});

describe('ring-wide users', () => {
  let ring: SimRing;
  const login = (node: number) => ring.run(node, 'AUTH', 'app', 'secret');
  beforeEach(async () => {
    const directives = { 'acl-ring-wide': 'yes', partitions: '8' };
    ring = await new SimRing(1, { nodes: 3, machines: 4, directives }).bootstrap();
    await ring.run(0, 'ACL', 'SETUSER', 'app', 'on', '>secret');
  });

  it('keep a new node from serving clients until it has them, even across a crash', async () => {
    ring.droppedKinds.add(peerKinds.users);
    void ring.join(3, [0]);
    await ring.time.advance(15_000);
    ring.crash(3, 'process');
    const started = ring.start(3);
    await ring.time.advance(15_000);
    expect(ring.at(3).isUp).to.equal(false);
    ring.droppedKinds.clear();
    await ring.time.run(started);
    expect(await login(3)).to.equal('+OK');
  });

  it('can log in, but cannot be changed, on a node that restarts alone', async () => {
    for (const node of ring.present) ring.crash(node, 'power');
    await ring.time.run(ring.start(2));
    expect(await ring.run(2, 'ACL', 'DELUSER', 'app')).to.match(/UNAVAILABLE.*no user was changed/);
    expect(await login(2)).to.equal('+OK');
  });

  it('are fetched again if both stored copies are damaged', async () => {
    await ring.time.run(ring.stop(2));
    for (const name of ['user-table', 'user-table-1'])
      ring.at(2).disk.flipBit((key) => key.equals(nodeMetadataKey(name)));
    await ring.startAll();
    expect(ring.trace.lines.join()).to.include('ring-wide users are unreadable');
    expect(await login(2)).to.equal('+OK');
  });

  it('cannot be changed while a member has the option off', async () => {
    await ring.time.run(ring.stop(2));
    ring.reconfigured.set('n3', { 'acl-ring-wide': 'no' });
    await ring.startAll();
    expect(await ring.run(0, 'ACL', 'DELUSER', 'app')).to.match(/not enabled on n3/);
  });

  it('cannot grow beyond the size limit', async () => {
    expect(await ring.run(0, 'ACL', 'SETUSER', 'app', 'off', '~'.repeat(5_000_000))).to.match(
      /limited to/,
    );
    expect(await login(0)).to.equal('+OK');
  });
});
