import { expect } from 'chai';
import { failedPeerCall } from '../../lib/cluster/transport/dialler.ts';
import { peerKinds } from '../../lib/cluster/transport/peer-messages.ts';
import type { Transport } from '../../lib/cluster/transport/transport.ts';
import { SimRing } from './sim-ring.ts';

describe('a tombstone in a ring', () => {
  it('outlasts a hint that holds the deleted value', async () => {
    const directives = { partitions: '16' };
    const ring = await new SimRing(1, { nodes: 4, directives, reapGraceMs: 2000 }).bootstrap();
    const names = (await ring.run(0, 'DYN.RING', 'OWNERS', 'key')) as readonly string[];
    const owners = names.map((name) => Number(name.slice(1)) - 1);
    const [first = 0, , third = 0] = owners;
    const fallback = ring.present.find((node) => !owners.includes(node)) ?? 0;
    const count = async (node: number, field: string) => Number((await ring.info(node)).get(field));

    ring.crash(third, 'process');
    await ring.time.advance(2000);
    await ring.run(first, 'DYN.PUT', 'key', '', 'old');
    await ring.time.advance(1000);
    expect(await count(fallback, 'hints_pending')).to.equal(1);

    const transport = ring.at(fallback).transport as Transport;
    const call = transport.call.bind(transport);
    transport.call = (peer, kind, ...rest) =>
      kind === peerKinds.commit || kind === peerKinds.replicate
        ? failedPeerCall('lost')
        : call(peer, kind, ...rest);
    await ring.time.run(ring.start(third));
    await ring.untilAllConnected();
    expect(await ring.run(first, 'DEL', 'key')).to.equal(1);
    await ring.time.advance(30_000);
    expect(await count(fallback, 'hints_pending')).to.equal(1);
    expect(await count(first, 'tombstones')).to.equal(1);

    transport.call = call;
    await ring.until(async () => (await count(first, 'records')) === 0, 120_000, 'it is purged');
    expect(await ring.run(third, 'GET', 'key')).to.equal(null);
  });
});
