/**
 * The node that decides on a collection lacks the newest record of its key, or has none yet: it is
 * still filling itself, or was away. Nothing in the background brings it in these specs.
 */
import { expect } from 'chai';
import { syncKinds } from '../../lib/replication/antientropy/peer-kinds.ts';
import { peerKinds } from '../../lib/replication/coordinator/common/peer-kinds.ts';
import { SimRing } from './sim-ring.ts';

const directives = { partitions: '8', 'hint-quota-bytes': '0' };
const keys = [...'abcdefghijkl'];
/** Longer than a node asks all owners because one has come or gone. */
const calmMs = 15_000;

const namesOf = (count: number): readonly string[] =>
  Array.from({ length: count }, (_, at) => `${at}`);

describe('a node that lacks the newest record of a key', () => {
  let ring: SimRing;

  beforeEach(async () => {
    ring = await new SimRing(93, { nodes: 3, machines: 4, directives }).found();
    for (const kind of [peerKinds.transfer, ...Object.values(syncKinds)]) ring.withheld.add(kind);
  });

  /** The first node misses what is done meanwhile. */
  async function without(action: () => Promise<unknown>): Promise<void> {
    await ring.time.advance(2000);
    ring.crash(0, 'process');
    await ring.time.advance(2000);
    await action();
    await ring.startAll();
    await ring.time.advance(calmMs);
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
    await ring.time.advance(calmMs);
    for (const key of keys) expect(await ring.run(1, 'SREM', key, '7')).to.equal(1);
    await ring.time.advance(15_000);
  }

  it('does not count on from nothing with an owner that has lost that record', async () => {
    const counters = namesOf(40);
    await without(async () => {
      for (const key of counters) await ring.run(1, 'INCRBY', key, 100);
    });
    await ring.time.run(ring.stop(1));
    const { disk } = ring.at(1);
    for (const name of [...disk.rows.keys()].filter((one) => one.startsWith('d'))) {
      disk.drop((key) => key.toString('latin1') === name);
    }
    await ring.time.run(ring.start(1));
    await ring.time.advance(calmMs);
    for (const key of counters) expect(await ring.run(0, 'INCR', key), key).to.equal(101);
  });

  it('does not delete a copy because all that it has of it is one removal', async () => {
    await makeCopies();
    await removeOneDuringJoin();
    await expectSizes(1000);
  });

  it('does not count itself among the owners that it asks while it fills itself', async () => {
    await without(makeCopies);
    await ring.time.run(ring.join(3, [1]));
    await ring.time.advance(calmMs);
    const session = ring.session(3);
    await ring.time.run(ring.begin(3, session, 'DYN.CONTEXT', 'TRACK', 'ON'));
    for (const key of keys) {
      expect(await ring.time.run(ring.begin(3, session, 'SCARD', key)), key).to.equal(1001);
    }
  });

  it('does not show a large collection that was deleted while it was away', async () => {
    const key = await keyOwnedBy('n1');
    await ring.run(1, 'SADD', key, ...namesOf(5000));
    await without(async () => expect(await ring.run(1, 'DEL', key)).to.equal(1));
    // The owner that is left is the one that it has asked for the elements at its start.
    await ring.time.run(ring.stop(1));
    expect(await ring.run(0, 'SCARD', key)).to.equal(0);
  });

  it('does not hand out the items of a queue that was emptied while it was away', async () => {
    const key = await keyOwnedBy('n1');
    await ring.run(1, 'RPUSH', key, 'a', 'b');
    await without(async () => expect(await ring.run(1, 'LPOP', key, 2)).to.have.length(2));
    expect(await ring.run(1, 'LPOP', key)).to.equal(null);
  });

  it('does not write over a hash that has expired for itself alone', async () => {
    const key = await keyOwnedBy('n1');
    await ring.run(1, 'HSET', key, 'a', 1);
    await ring.run(1, 'EXPIRE', key, 6);
    await without(async () => expect(await ring.run(1, 'PERSIST', key)).to.equal(1));
    expect(await ring.run(1, 'DYN.PUT', key, '', 'v')).to.match(/^-WRONGTYPE/);
    expect(await ring.run(1, 'HGET', key, 'a')).to.equal('1');
  });

  it('does not bring back an expired hash by a write whose client has seen its end', async () => {
    const key = await keyOwnedBy('n1');
    let context = '';
    await without(async () => {
      await ring.run(1, 'HSET', key, 'token', 'secret');
      await ring.run(1, 'PEXPIRE', key, 100);
      await ring.time.advance(500);
      [context] = (await ring.run(1, 'DYN.GET', key)) as [string];
    });
    await ring.run(1, 'DYN.PUT', key, context, 'v');
    ring.withheld.clear();
    await ring.time.advance(130_000);
    expect(await ring.run(1, 'GET', key)).to.equal('v');
  });

  it('does not pop from a list under a string, of which the other owner has missed the list', async () => {
    const key = await keyOwnedBy('n1,n2');
    const part = async (...pairs: readonly (readonly [number, number])[]): Promise<void> => {
      for (const from of [0, 1, 2]) {
        for (const to of [0, 1, 2].filter((at) => at !== from)) {
          ring[pairs.some((pair) => pair.includes(from) && pair.includes(to)) ? 'cut' : 'mend'](
            from,
            to,
          );
        }
      }
      await ring.time.advance(calmMs);
    };
    await part([0, 1]);
    for (const line of ['RPUSH $ x', 'LLEN $', 'DEL $', 'LLEN $']) {
      await ring.run(0, ...line.replace('$', key).split(' '));
    }
    await part([0, 2], [1, 2]);
    expect(await ring.run(0, 'RPUSH', key, 'a', 'b')).to.equal(2);
    await part([0, 1], [0, 2]);
    expect(await ring.run(1, 'SET', key, 'v')).to.equal('+OK');
    await part([0, 1]);
    expect(await ring.run(0, 'LPOP', key)).to.match(/^-WRONGTYPE/);
  });

  it('does not hand out items that others have handed out and forgotten', async () => {
    const key = await keyOwnedBy('n2,n1');
    await ring.run(1, 'RPUSH', key, 'old', 'older');
    const mend = ring.split();
    for (const name of namesOf(30)) {
      await ring.run(1, 'RPUSH', key, name);
      await ring.run(1, 'LPOP', key);
    }
    await ring.time.advance(calmMs);
    mend();
    await ring.time.advance(calmMs);
    await ring.time.run(ring.stop(1));
    expect(await ring.run(0, 'LRANGE', key, 0, -1)).to.deep.equal(['28', '29']);
  });
});
