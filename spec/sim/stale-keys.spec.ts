/**
 * A coordinator whose metadata record for a key is stale or missing, because it was down or is
 * still bootstrapping. Hints, transfers and anti-entropy are disabled, so nothing repairs it in the
 * background.
 */

import { expect } from 'chai';
import { peerKinds } from '../../lib/cluster/transport/peer-messages.ts';
import { repairKinds } from '../support/repair-kinds.ts';
import { SimRing } from './sim-ring.ts';

const directives = { partitions: '8', 'hint-quota-bytes': '0' };
const keys = [...'abcdefghijkl'];
/**
 * Longer than the period after a node goes up or down in which coordinators read from all owners.
 */
const settleMs = 15_000;

const namesOf = (count: number): readonly string[] =>
  Array.from({ length: count }, (_, at) => `${at}`);

describe('a coordinator with a stale or missing record of a key', () => {
  let ring: SimRing;

  beforeEach(async () => {
    ring = await new SimRing(93, { nodes: 3, machines: 4, directives }).bootstrap();
    for (const kind of [peerKinds.transfer, ...repairKinds]) ring.droppedKinds.add(kind);
  });

  /** Runs `action` while the first node is down. */
  async function whileFirstNodeDown(action: () => Promise<unknown>): Promise<void> {
    await ring.time.advance(2000);
    ring.crash(0, 'process');
    await ring.time.advance(2000);
    await action();
    await ring.startAll();
    await ring.time.advance(settleMs);
  }

  async function keyOwnedBy(owners: string): Promise<string> {
    for (const key of namesOf(100)) {
      if (`${await ring.run(0, 'DYN.RING', 'OWNERS', key)}`.startsWith(owners)) return key;
    }
    throw new Error(`no key has the owners ${owners}`);
  }

  async function makeCopies(): Promise<void> {
    await ring.run(1, 'SADD', 'source', ...namesOf(1001));
    for (const key of keys) expect(await ring.run(1, 'COPY', 'source', key)).to.equal(1);
  }

  async function expectSizes(size: number): Promise<void> {
    for (const key of keys) expect(await ring.run(1, 'SCARD', key), key).to.equal(size);
  }

  async function removeOneDuringJoin(): Promise<void> {
    await ring.time.run(ring.join(3, [1]));
    await ring.time.advance(settleMs);
    for (const key of keys) expect(await ring.run(1, 'SREM', key, '7')).to.equal(1);
    await ring.time.advance(15_000);
  }

  it('does not restart a counter from zero when a second owner has lost the record', async () => {
    const counters = namesOf(40);
    await whileFirstNodeDown(async () => {
      for (const key of counters) await ring.run(1, 'INCRBY', key, 100);
    });
    await ring.time.run(ring.stop(1));
    const { disk } = ring.at(1);
    for (const name of [...disk.rows.keys()].filter((one) => one.startsWith('d'))) {
      disk.drop((key) => key.toString('latin1') === name);
    }
    await ring.time.run(ring.start(1));
    await ring.time.advance(settleMs);
    for (const key of counters) expect(await ring.run(0, 'INCR', key), key).to.equal(101);
  });

  it('does not delete a copied set when it holds only one removal from that set', async () => {
    await makeCopies();
    await removeOneDuringJoin();
    await expectSizes(1000);
  });

  it('does not count itself toward the read quorum while bootstrapping', async () => {
    await whileFirstNodeDown(makeCopies);
    await ring.time.run(ring.join(3, [1]));
    await ring.time.advance(settleMs);
    const session = ring.session(3);
    await ring.time.run(ring.begin(3, session, 'DYN.CONTEXT', 'TRACK', 'ON'));
    for (const key of keys) {
      expect(await ring.time.run(ring.begin(3, session, 'SCARD', key)), key).to.equal(1001);
    }
  });

  it('does not return a large collection that was deleted while it was down', async () => {
    const key = await keyOwnedBy('n1');
    await ring.run(1, 'SADD', key, ...namesOf(5000));
    await whileFirstNodeDown(async () => expect(await ring.run(1, 'DEL', key)).to.equal(1));
    // The remaining peer is the one from which the node fetched the elements at startup.
    await ring.time.run(ring.stop(1));
    expect(await ring.run(0, 'SCARD', key)).to.equal(0);
  });

  it('does not pop items from a queue that was emptied while it was down', async () => {
    const key = await keyOwnedBy('n1');
    await ring.run(1, 'RPUSH', key, 'a', 'b');
    await whileFirstNodeDown(async () =>
      expect(await ring.run(1, 'LPOP', key, 2)).to.have.length(2),
    );
    expect(await ring.run(1, 'LPOP', key)).to.equal(null);
  });

  it('does not treat a hash as expired after missing its PERSIST', async () => {
    const key = await keyOwnedBy('n1');
    await ring.run(1, 'HSET', key, 'a', 1);
    await ring.run(1, 'EXPIRE', key, 6);
    await whileFirstNodeDown(async () => expect(await ring.run(1, 'PERSIST', key)).to.equal(1));
    expect(await ring.run(1, 'DYN.PUT', key, '', 'v')).to.match(/^-WRONGTYPE/);
    expect(await ring.run(1, 'HGET', key, 'a')).to.equal('1');
  });

  it('does not resurrect an expired hash on a DYN.PUT whose context was read after the expiry', async () => {
    const key = await keyOwnedBy('n1');
    let context = '';
    await whileFirstNodeDown(async () => {
      await ring.run(1, 'HSET', key, 'token', 'secret');
      await ring.run(1, 'PEXPIRE', key, 100);
      await ring.time.advance(500);
      [context] = (await ring.run(1, 'DYN.GET', key)) as [string];
    });
    await ring.run(1, 'DYN.PUT', key, context, 'v');
    ring.droppedKinds.clear();
    await ring.time.advance(130_000);
    expect(await ring.run(1, 'GET', key)).to.equal('v');
  });

  it('does not pop from a list hidden by a string when its peer has only the string', async () => {
    const key = await keyOwnedBy('n1,n2');
    const setCuts = async (...pairs: readonly (readonly [number, number])[]): Promise<void> => {
      for (const from of [0, 1, 2]) {
        for (const to of [0, 1, 2].filter((at) => at !== from)) {
          ring[pairs.some((pair) => pair.includes(from) && pair.includes(to)) ? 'cut' : 'heal'](
            from,
            to,
          );
        }
      }
      await ring.time.advance(settleMs);
    };
    await setCuts([0, 1]);
    for (const line of ['RPUSH $ x', 'LLEN $', 'DEL $', 'LLEN $']) {
      await ring.run(0, ...line.replace('$', key).split(' '));
    }
    await setCuts([0, 2], [1, 2]);
    expect(await ring.run(0, 'RPUSH', key, 'a', 'b')).to.equal(2);
    await setCuts([0, 1], [0, 2]);
    expect(await ring.run(1, 'SET', key, 'v')).to.equal('+OK');
    await setCuts([0, 1]);
    expect(await ring.run(0, 'LPOP', key)).to.match(/^-WRONGTYPE/);
  });

  it('does not return items that other owners have already popped and purged', async () => {
    const key = await keyOwnedBy('n2,n1');
    await ring.run(1, 'RPUSH', key, 'old', 'older');
    const heal = ring.isolateFirstNode();
    for (const name of namesOf(30)) {
      await ring.run(1, 'RPUSH', key, name);
      await ring.run(1, 'LPOP', key);
    }
    await ring.time.advance(settleMs);
    heal();
    await ring.time.advance(settleMs);
    await ring.time.run(ring.stop(1));
    expect(await ring.run(0, 'LRANGE', key, 0, -1)).to.deep.equal(['28', '29']);
  });
});
