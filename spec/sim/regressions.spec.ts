/**
 * Bugs that random simulations found, as explicit schedules. A seed stops reproducing its bug when
 * an unrelated change shifts the random sequence, so each test forces the state that it needs.
 */

import { expect } from 'chai';
import { MemberAddresses } from '../../lib/cluster/membership/addresses.ts';
import { peerKinds } from '../../lib/cluster/transport/peer-messages.ts';
import { DirectCommit } from '../../lib/replication/pipeline/commit/direct-commit.ts';
import { repairKinds } from '../support/repair-kinds.ts';
import { SimRing } from './sim-ring.ts';

const range = (length: number): number[] => Array.from({ length }, (_, at) => at);

async function ownersOf(ring: SimRing, key: string): Promise<number[]> {
  const names = (await ring.run(0, 'DYN.RING', 'OWNERS', key)) as readonly string[];
  return names.map((name) => Number(name.slice(1)) - 1);
}

/** Restarts all nodes, which empties their caches. */
async function restart(ring: SimRing, whileDown?: () => void): Promise<void> {
  await ring.time.advance(2000);
  for (const node of ring.present) ring.crash(node, 'process');
  whileDown?.();
  await ring.startAll();
  await ring.time.advance(5000);
}

describe('a hash emptied by both sides of a network partition while it was not cached', () => {
  let ring: SimRing;
  let coordinator: number;

  async function expectExists(expected: number): Promise<void> {
    await ring.time.advance(10_000);
    expect(await ring.run(coordinator, 'EXISTS', 'cart')).to.equal(expected);
  }

  beforeEach(async () => {
    ring = await new SimRing(1, { nodes: 3, quorum: [3, 1, 1] }).bootstrap();
    [coordinator = 0] = await ownersOf(ring, 'cart');
    await ring.run(0, 'HSET', 'cart', 'milk', 1, 'bread', 1);
    await ring.time.advance(100);
    const heal = ring.isolateFirstNode();
    await ring.time.advance(3000);
    expect(await ring.run(0, 'HDEL', 'cart', 'milk')).to.equal(1);
    expect(await ring.run(1, 'HDEL', 'cart', 'bread')).to.equal(1);
    await restart(ring, heal);
    await ring.time.advance(15_000);
    await restart(ring);
    await expectExists(1);
  });

  it('is deleted once a command finds it empty', async () => {
    expect(await ring.run(coordinator, 'HLEN', 'cart')).to.equal(0);
    await expectExists(0);
  });

  it('is deleted when a missing owner returns, even if it was evicted meanwhile', async () => {
    const other = (coordinator + 1) % 3;
    ring.crash(other, 'process');
    await ring.time.advance(2000);
    expect(await ring.run(coordinator, 'HLEN', 'cart')).to.equal(0);
    await expectExists(1);
    const keys = range(600).map((at) => `{cart}${at}`);
    expect(await ring.run(coordinator, 'SUNION', ...keys)).to.deep.equal([]);
    await expectExists(1);
    await ring.time.run(ring.start(other));
    await expectExists(0);
  });
});

describe('a transaction that waits for its leases during a layout change', () => {
  it('does not execute at a former owner, which has dropped the elements', async () => {
    const directives = { partitions: '16', 'request-timeout-ms': '60000' };
    const ring = await new SimRing(1, { nodes: 3, machines: 4, directives }).bootstrap();
    const script = "return redis.call('HLEN', KEYS[1]) + redis.call('HLEN', KEYS[2])";
    const pairs = range(24).map((at) => [`left${at}`, `${37 * at}right`]);
    for (const key of pairs.flat()) await ring.run(0, 'HSET', key, 'field', 1);
    ring.droppedKinds.add(peerKinds.acquireLease);
    const replies = pairs.map((keys, at) => ring.connect(at % 3).send('EVAL', script, 2, ...keys));
    await ring.time.run(ring.join(3, [0]));
    await ring.time.advance(10_000);
    expect(replies.filter(({ pending }) => pending)).to.have.length.above(5);
    ring.droppedKinds.clear();
    expect(await ring.time.run(Promise.all(replies))).to.deep.equal(pairs.map(() => 2));
    // Executing at a former owner would have copied the keys back to it.
    let records = 0;
    for (const node of ring.present) records += Number((await ring.info(node)).get('records'));
    expect(records, 'each key at three owners').to.equal(pairs.flat().length * 3);
  });
});

describe('a corrupt string, with anti-entropy blocked', () => {
  let ring: SimRing;
  let coordinator: number;

  beforeEach(async () => {
    ring = await new SimRing(1, { nodes: 3, quorum: [3, 3, 2] }).bootstrap();
    [coordinator = 0] = await ownersOf(ring, 'counter');
    await ring.run(0, 'SET', 'counter', 41);
    await restart(ring);
    for (const kind of repairKinds) ring.droppedKinds.add(kind);
    const isRecord = (key: Buffer): boolean => /^d.*counter/s.test(key.toString('latin1'));
    expect(ring.at(coordinator).disk.flipBit(isRecord)).to.not.equal(undefined);
  });

  it('is repaired by a read that needs its replica', async () => {
    expect(await ring.run((coordinator + 1) % 3, 'GET', 'counter')).to.equal('41');
  });

  it('is repaired by a coordinator that has to update it', async () => {
    expect(await ring.run(coordinator, 'INCR', 'counter')).to.equal(42);
  });
});

describe('a transaction that writes a key whose row is corrupt on another owner', () => {
  for (const damaged of [['{bank}from'], ['{bank}from', '{bank}to']]) {
    it(`is applied once the rows are repaired, with ${damaged.length} damaged owners`, async () => {
      const ring = await new SimRing(1, { nodes: 3 }).bootstrap();
      const [coordinator = 0, ...others] = await ownersOf(ring, '{bank}');
      await ring.run(0, 'MSET', '{bank}from', 10, '{bank}to', 0);
      await restart(ring);
      await ring.run(coordinator, 'INCR', '{bank}transfers');
      for (const [at, name] of damaged.entries()) {
        const isRecord = (key: Buffer): boolean =>
          key.toString('latin1', 0, 1) === 'd' && key.includes(name);
        expect(ring.at(others[at] as number).disk.flipBit(isRecord)).to.not.equal(undefined);
      }
      await ring.run(coordinator, 'MSET', '{bank}from', 7, '{bank}to', 3);
      await ring.time.advance(70_000);
      ring.crash(coordinator, 'process');
      await ring.time.advance(3000);
      for (const node of others)
        expect(await ring.run(node, 'MGET', '{bank}from', '{bank}to')).to.deep.equal(['7', '3']);
    });
  }
});

describe('a member whose data directory was started twice', () => {
  const { trustAgain } = MemberAddresses.prototype;
  afterEach(() => {
    MemberAddresses.prototype.trustAgain = trustAgain;
  });

  it('gets its own address back when the clone is gone', async () => {
    const observers = new Map<MemberAddresses, string>();
    MemberAddresses.prototype.trustAgain = function (peer) {
      observers.set(this, peer);
      return trustAgain.call(this, peer);
    };
    const ring = await new SimRing(1, { nodes: 2 }).bootstrap();
    await ring.time.advance(10_000);
    expect(observers.size).to.equal(2);
    for (const [addresses, peer] of observers) {
      const member = addresses.of(peer) ?? expect.fail('the peer is not a member');
      addresses.update(peer, { ...member, port: member.port + 1 });
      addresses.distrust(peer);
      await ring.time.advance(1000);
      expect(addresses.of(peer)).to.deep.equal(member);
    }
  });
});

describe('FLUSHALL at a node whose disk stalls', () => {
  it('replies within the request timeout', async () => {
    const ring = await new SimRing(1, {
      nodes: 3,
      directives: { 'request-timeout-ms': '300' },
    }).bootstrap();
    ring.at(0).disk.batch = () => new Promise(() => undefined);
    const reply = ring.begin(0, ring.session(0), 'FLUSHALL');
    await ring.time.advance(400);
    expect(reply.pending).to.equal(false);
  });
});

describe('a write in a ring with fewer members than W', () => {
  const { commit } = DirectCommit.prototype;
  afterEach(() => {
    DirectCommit.prototype.commit = commit;
  });

  it('is forwarded with the configured W, in case the ring grows while it is in flight', async () => {
    const ring = await new SimRing(1, { nodes: 2, quorum: [3, 1, 3] }).bootstrap();
    const [, other = 0] = await ownersOf(ring, 'key');
    await ring.time.advance(2000);
    const requested: (number | undefined)[] = [];
    DirectCommit.prototype.commit = function (executed) {
      requested.push(executed.request.w);
      commit.call(this, executed);
    };
    expect(await ring.run(other, 'SET', 'key', 1)).to.equal('+OK');
    expect(requested).to.deep.equal([3]);
  });
});
