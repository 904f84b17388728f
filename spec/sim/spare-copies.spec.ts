/** When the third copy of a write waits for another message (rule: lazy messages). */

import { expect } from 'chai';
import { lazyDelayMs } from '../../lib/cluster/transport/limits.ts';
import { PeerTransport } from '../../lib/cluster/transport/peer-transport.ts';
import { SimRing, type SimRingOptions } from './sim-ring.ts';

describe('the third copy of a write', () => {
  const { call } = PeerTransport.prototype;
  let ring: SimRing;
  let coordinator: number;
  let lazyPeers: string[];
  let written: number;
  let ids: unknown[];
  const thirdOwner = (): number => ids.indexOf(lazyPeers[0]);

  async function start(options: Partial<SimRingOptions> = {}): Promise<void> {
    ring = await new SimRing(2, {
      nodes: 3,
      network: { delayMs: () => 0.1 },
      ...options,
    }).bootstrap();
    for (const { disk } of ring.machines) disk.slowness = 0.1;
    await ring.time.advance(6000);
    const [first] = (await ring.run(0, 'DYN.RING', 'OWNERS', 'hash')) as string[];
    coordinator = ring.machines.findIndex(({ host }) => host === first);
    ids = [];
    for (const node of ring.present) ids.push((await ring.info(node)).get('node_id'));
    written = 0;
    await write(3);
    await ring.time.advance(2000);
  }

  /** Adds fields one at a time, and returns how many of these writes had a lazy copy. */
  async function write(count: number): Promise<number> {
    lazyPeers = [];
    for (const end = written + count; written < end; written += 1)
      expect(await ring.run(coordinator, 'HSET', 'hash', written, 1)).to.equal(1);
    return lazyPeers.length;
  }

  beforeEach(() => {
    PeerTransport.prototype.call = function (...args) {
      if (args[5] === true) lazyPeers.push(args[0]);
      return call.apply(this, args);
    };
  });

  afterEach(() => {
    PeerTransport.prototype.call = call;
  });

  it('waits if writes follow each other, and arrives soon even if no other message does', async () => {
    await start();
    for (let round = 0; round < 5; round += 1) {
      expect(await write(1)).to.equal(0);
      expect(await write(5)).to.equal(5);
      await ring.time.advance(lazyDelayMs + 1);
      for (const node of ring.present)
        expect((await ring.info(node)).get('records')).to.equal(`${written}`);
    }
  });

  for (const quorum of [
    [3, 2, 3],
    [3, 1, 2],
  ] as const) {
    it(`is sent at once with N, R and W of ${quorum.join(', ')}`, async () => {
      await start({ quorum });
      expect(await write(10)).to.equal(0);
    });
  }

  it('is sent at once while a memory limit is set', async () => {
    await start();
    await ring.run(coordinator, 'CONFIG', 'SET', 'maxmemory', '100mb');
    expect(await write(10)).to.equal(0);
  });

  it('is sent at once if the second owner is far away', async () => {
    await start({ network: { delayMs: () => 25 } });
    expect(await write(10)).to.equal(0);
  });

  it('is sent at once after the second owner has stalled', async () => {
    await start();
    await write(2);
    const second = ring.present.find((node) => node !== coordinator && node !== thirdOwner()) ?? 0;
    ring.network.hold(ring.at(coordinator).host, ring.at(second).host);
    expect(await write(10)).to.equal(1);
  });

  it('keeps waiting after it has overtaken the second copy by chance', async () => {
    await start();
    await write(2);
    const [third, own] = [thirdOwner(), ring.at(coordinator)];
    const second = ring.present.find((node) => node !== coordinator && node !== third) ?? 0;
    let key = 0;
    const coordinatorOf = async () =>
      ((await ring.run(coordinator, 'DYN.RING', 'OWNERS', key)) as string[])[0];
    while ((await coordinatorOf()) !== ring.at(third).host) key += 1;
    ring.network.hold(own.host, ring.at(second).host);
    const overtaken = ring.connect(coordinator).send('HSET', 'hash', 'overtaken', 1);
    await ring.time.advance(1);
    // This request and its reply carry the third copy and its acknowledgement.
    const carrier = ring.connect(coordinator).send('SET', key, 1);
    expect(await ring.time.run(overtaken)).to.equal(1);
    ring.network.release(own.host, ring.at(second).host);
    await ring.time.run(carrier);
    expect(await write(10)).to.equal(10);
  });

  it('is sent at once after WAIT on any node, for a while', async () => {
    await start();
    const connection = ring.connect((coordinator + 1) % 3);
    await write(2);
    await ring.time.run(connection.send('HSET', 'hash', 'other', 1));
    expect(await ring.time.run(connection.send('WAIT', 2, 5))).to.equal(2);
    expect(await write(10)).to.equal(0);
    await ring.time.advance(1500);
    expect(await write(10)).to.equal(9);
  });

  it('is sent at once after a read has found it missing', async () => {
    await start();
    const increment = () => ring.run(coordinator, 'INCR', '{hash}counter');
    await increment();
    await write(2);
    const third = thirdOwner();
    expect(await increment()).to.equal(2);
    expect(await ring.run(third, 'GET', '{hash}counter')).to.equal('2');
    expect(await write(10)).to.equal(0);
  });
});
