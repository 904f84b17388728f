/** Overwriting a hash with a string when not all owners receive the write immediately. */

import { expect } from 'chai';
import { repairKinds } from '../support/repair-kinds.ts';
import { SimRing } from './sim-ring.ts';

const keys = Array.from({ length: 6 }, (_, at) => `key${at}`);
const healedMs = 10_000;

/**
 * Creates the keys with `make`, partitions the ring, runs `first` on the isolated node and `second`
 * on the other side, and then heals the partition.
 */
async function afterPartition(first: string, second: string, make = ['HSET']): Promise<SimRing> {
  const ring = await new SimRing(81, { nodes: 3, directives: { quorum: '3 1 1' } }).bootstrap();
  for (const key of keys) await ring.run(0, ...make.toSpliced(1, 0, key), 'old', 1);
  await ring.time.advance(500);
  const heal = ring.isolateFirstNode();
  await ring.time.advance(3000);
  for (const [node, line] of [first, second].entries()) {
    for (const key of keys) await ring.run(node, ...line.replace('KEY', key).split(' '));
  }
  await ring.time.advance(500);
  heal();
  await ring.time.advance(healedMs);
  return ring;
}

async function expectEverywhere(ring: SimRing, command: string, expected: unknown): Promise<void> {
  for (const node of ring.present) {
    for (const key of keys) expect(await ring.run(node, command, key), key).to.deep.equal(expected);
  }
}

describe('a string written over a hash on one side of a network partition', () => {
  const set = 'SET KEY string';
  it('loses to a field that the other side adds later', async () => {
    const ring = await afterPartition(set, 'HSET KEY new 1');
    await expectEverywhere(ring, 'HKEYS', ['new']);
    for (const key of keys) expect(await ring.run(1, 'DEL', key)).to.equal(1);
    await ring.time.advance(healedMs);
    await expectEverywhere(ring, 'HKEYS', []);
  });

  it('replaces a field that the other side has added earlier', async () => {
    await expectEverywhere(await afterPartition('HSET KEY new 1', set), 'GET', 'string');
  });

  for (const inOrder of [(other: string) => [set, other], (other: string) => [other, set]]) {
    const healed = (other: string) => afterPartition(...(inOrder(other) as [string, string]));

    for (const expire of ['EXPIRE KEY 5000', 'PEXPIRE KEY 100']) {
      it(`survives a concurrent TTL on the hash: ${inOrder(expire).join(', ')}`, async () => {
        const ring = await healed(expire);
        await expectEverywhere(ring, 'GET', 'string');
        await expectEverywhere(ring, 'TTL', -1);
      });
    }
  }
});

describe('a stream deleted on one side of a network partition', () => {
  it('stays deleted even if the other side set a TTL', async () => {
    const ring = await afterPartition('DEL KEY', 'EXPIRE KEY 5000', ['XADD', '*']);
    await expectEverywhere(ring, 'EXISTS', 0);
  });
});

describe('a string written over a hash by an owner that has just restarted', () => {
  it('also replaces the fields that the owner missed, even with R = W = 1', async () => {
    const directives = { quorum: '3 1 1', 'hint-quota-bytes': '0' };
    const ring = await new SimRing(84, { nodes: 3, directives }).bootstrap();
    const many = Array.from({ length: 20 }, (_, at) => `key${at}`);
    for (const key of many) await ring.run(0, 'HSET', key, 'old', 1);
    await ring.time.advance(500);
    await ring.time.run(ring.stop(1));
    for (const key of many) await ring.run(0, 'HSET', key, 'missed', 1);
    await ring.time.run(ring.start(1));
    const session = ring.session(1);
    await ring.time.run(Promise.all(many.map((key) => ring.begin(1, session, 'SET', key, 'new'))));
    await ring.time.advance(healedMs);
    for (const key of many) expect(await ring.run(0, 'GET', key), key).to.equal('new');
  });
});

describe('a string written over a hash while two owners are down', () => {
  it('replaces the hash on those owners when they return', async () => {
    const ring = await new SimRing(82, { nodes: 5 }).bootstrap();
    const many = Array.from({ length: 40 }, (_, at) => `key${at}`);
    for (const key of many) await ring.run(0, 'HSET', key, 'old', 1);
    await ring.time.advance(500);
    for (const node of [3, 4]) await ring.time.run(ring.stop(node));
    await ring.time.advance(3000);
    for (const key of many) expect(await ring.run(0, 'SET', key, 'string'), key).to.equal('+OK');
    await ring.startAll();
    await ring.time.advance(healedMs);
    for (const key of many) {
      expect(await ring.run(3, 'GETDEL', key), key).to.equal('string');
      expect(await ring.run(4, 'HKEYS', key), key).to.deep.equal([]);
    }
  });
});

describe('a string written over an expired hash', () => {
  for (const nodes of [1, 3]) {
    it(`persists without resurrecting the hash, on ${nodes} node(s)`, async () => {
      const ring = await new SimRing(83, { nodes }).bootstrap();
      const writes = [['SET'], ['SETNX'], ['APPEND'], ['GETSET'], ['DYN.PUT', '']] as const;
      for (const [verb, ...context] of writes) {
        await ring.run(0, 'HSET', verb, 'old', 1);
        await ring.run(0, 'PEXPIRE', verb, 20);
        await ring.time.advance(30);
        await ring.run(0, verb, verb, ...context, 'string');
      }
      await ring.time.advance(healedMs);
      for (const [verb] of writes) {
        expect(await ring.run(0, 'GETDEL', verb), verb).to.equal('string');
        expect(await ring.run(0, 'HKEYS', verb), verb).to.deep.equal([]);
      }
    });
  }
});

describe('DYN.DEL on a hash', () => {
  for (const nodes of [1, 3]) {
    it(`refuses a live hash and does not resurrect an expired one, on ${nodes} node(s)`, async () => {
      const ring = await new SimRing(93, { nodes }).bootstrap();
      await ring.run(0, 'HSET', 'session', 'token', 'secret');
      await ring.run(0, 'PEXPIRE', 'session', 100);
      const early = (await ring.run(0, 'DYN.CONTEXT', 'GET', 'session')) as string;
      expect(await ring.run(0, 'DYN.DEL', 'session', early)).to.match(/^-WRONGTYPE/);
      await ring.time.advance(110);
      const [context] = (await ring.run(0, 'DYN.GET', 'session')) as [string];
      expect(await ring.run(0, 'DYN.DEL', 'session', context)).to.not.match(/^-[A-Z]+ /);
      await ring.time.advance(30_000);
      expect(await ring.run(0, 'TTL', 'session')).to.equal(-2);
    });
  }
});

describe('a SET that reaches its quorum through a fallback node', () => {
  it('replaces a set that the coordinator missed but the third owner holds', async () => {
    // Avoid latency outliers: the coordinator does not wait for an owner ten times slower than
    // usual.
    const ring = await new SimRing(93, {
      ...{ nodes: 5, directives: { partitions: '8' } },
      network: { delayMs: (random) => 1 + random.below(4) },
    }).bootstrap();
    const owners = (await ring.run(0, 'DYN.RING', 'OWNERS', '{k}')) as readonly string[];
    const [first = 0, second = 0, third = 0] = owners.map((name) => Number(name.slice(1)) - 1);
    const keys = Array.from({ length: 20 }, (_, at) => `{k}${at}`);
    for (const kind of repairKinds) ring.droppedKinds.add(kind);
    const link = (how: 'cut' | 'heal'): void => {
      for (const other of ring.present.filter((at) => at !== first)) {
        ring[how](first, other);
        ring[how](other, first);
      }
    };
    await ring.time.advance(2000);
    link('cut');
    await ring.time.advance(2000);
    for (const key of keys) expect(await ring.run(second, 'SADD', key, 'a')).to.equal(1);
    ring.crash(second, 'process');
    await ring.time.advance(2000);
    link('heal');
    const isBack = async () => (await ring.info(first)).get('members_up') === '4';
    await ring.until(isBack, 20_000, 'the first owner sees the others');
    for (const key of keys) expect(await ring.run(third, 'SET', key, 'v')).to.equal('+OK');
    ring.droppedKinds.clear();
    await ring.startAll();
    await ring.time.advance(130_000);
    for (const key of keys) expect(await ring.run(third, 'GET', key), key).to.equal('v');
  });
});
