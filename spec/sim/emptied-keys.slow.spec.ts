/** A partitioned owner holds only part of a collection, and its client removes all of that part. */
import { expect } from 'chai';
import { maxPackedBytes } from '../../lib/storage/records/packs.ts';
import type { CommandArg } from './sim-connection.ts';
import { SimRing } from './sim-ring.ts';

const directives = { quorum: '3 1 1', 'hint-quota-bytes': '0' };
const healedMs = 90_000;
const namesOf = (count: number): readonly string[] =>
  Array.from({ length: count }, (_, at) => `${at}`.padStart(4, '0'));

describe('removing the last element that an owner knows of', () => {
  let ring: SimRing;
  /** A key whose preferred coordinator is n2. */
  let key: string;

  beforeEach(async () => {
    ring = await new SimRing(91, { nodes: 3, directives }).bootstrap();
    for (const name of namesOf(100)) {
      key = name;
      if (`${await ring.run(0, 'DYN.RING', 'OWNERS', key)}`.startsWith('n2')) break;
    }
  });

  /** Makes n1 miss one write and receive the next, then isolates it. Returns the heal function. */
  async function isolateStaleOwner(
    missed: readonly CommandArg[],
    next: readonly CommandArg[],
  ): Promise<() => void> {
    ring.crash(0, 'process');
    await ring.run(1, ...missed);
    await ring.time.run(ring.start(0));
    await ring.time.advance(200);
    await ring.run(1, ...next);
    await ring.time.advance(20);
    const heal = ring.isolateFirstNode();
    await ring.time.advance(3000);
    return heal;
  }

  /** A pack would arrive with the key's metadata. A first member that is too long for one prevents it. */
  function addAsRows(...names: readonly string[]): readonly CommandArg[] {
    const script = "redis.call('SADD', KEYS[1], unpack(ARGV)) redis.call('SREM', KEYS[1], ARGV[1])";
    return ['EVAL', script, 1, key, 'x'.repeat(maxPackedBytes + 1), ...names];
  }

  async function popAll(...count: readonly number[]): Promise<readonly unknown[]> {
    const popped: unknown[] = [];
    for (let round = 0; round < 20; round += 1) {
      popped.push(await ring.run(0, 'SPOP', key, ...count));
    }
    return popped.flat().filter((one) => one !== null);
  }

  async function expectRemaining(names: readonly string[]): Promise<void> {
    await ring.time.advance(healedMs);
    for (const node of ring.present) {
      const left = (await ring.run(node, 'SMEMBERS', key)) as readonly string[];
      expect(left.toSorted(), `n${node + 1}`).to.deep.equal(names);
    }
  }

  async function restartAll(): Promise<void> {
    await ring.time.advance(2000);
    for (const node of ring.present) ring.crash(node, 'process');
    await ring.startAll();
  }

  for (const count of [[], [2], [100]]) {
    it(`keeps older elements that the owner missed: ${['SPOP', ...count].join(' ')}`, async () => {
      const heal = await isolateStaleOwner(addAsRows('a', 'b'), ['SADD', key, 'x', 'y', 'z']);
      expect(await popAll(...count)).to.have.members(['x', 'y', 'z']);
      heal();
      await expectRemaining(['a', 'b']);
    });
  }

  it('keeps missed elements when another owner did the removal and an SADD follows', async () => {
    const script = "for _, c in ipairs({'SADD', 'SREM'}) do redis.call(c, KEYS[1], 'x') end";
    const both = `${script} redis.call('EXPIRE', KEYS[1], 5000)`;
    const heal = await isolateStaleOwner(addAsRows('a', 'b'), ['EVAL', both, 1, key]);
    expect(await ring.run(0, 'SADD', key, 'y')).to.equal(1);
    expect(await ring.run(0, 'SMEMBERS', key)).to.deep.equal(['y']);
    heal();
    await expectRemaining(['a', 'b', 'y']);
  });

  it('keeps missed snapshot chunks when the owner adds and pops an element', async () => {
    const names = namesOf(1001);
    await ring.run(1, 'SADD', `{${key}}source`, ...names);
    const heal = await isolateStaleOwner(['COPY', `{${key}}source`, key], ['EXPIRE', key, 5000]);
    expect(await ring.run(0, 'SADD', key, 'x')).to.equal(1);
    expect(await popAll()).to.deep.equal(['x']);
    heal();
    await expectRemaining(names);
  });

  it('reveals a chunked set that was created on the other side of a network partition', async () => {
    await ring.run(1, 'SADD', 'source', ...namesOf(1001));
    await restartAll();
    const heal = ring.isolateFirstNode();
    await ring.time.advance(3000);
    expect(await ring.run(1, 'COPY', 'source', key)).to.equal(1);
    await ring.time.advance(20_000);
    expect(await ring.run(0, 'HSET', key, 'field', 1)).to.equal(1);
    heal();
    await ring.time.advance(healedMs);
    await restartAll();
    expect(await ring.run(1, 'HDEL', key, 'field')).to.equal(1);
    await expectRemaining(namesOf(1001));
  });

  it('reveals a sibling of another type immediately, so that SET replaces it permanently', async () => {
    const heal = ring.isolateFirstNode();
    await ring.time.advance(3000);
    expect(await ring.run(1, 'HSET', key, 'field', 1)).to.equal(1);
    await ring.time.advance(20_000);
    expect(await ring.run(0, 'SADD', key, 'x')).to.equal(1);
    heal();
    await ring.time.advance(healedMs);
    await restartAll();
    expect(await ring.run(0, 'SPOP', key)).to.equal('x');
    // With R = 1 a node reads its own replica, which receives the change slightly later.
    await ring.time.advance(100);
    expect(await ring.run(0, 'TYPE', key)).to.equal('+hash');
    expect(await ring.run(0, 'SET', key, 'text')).to.equal('+OK');
    await ring.time.advance(healedMs);
    for (const node of ring.present) expect(await ring.run(node, 'GET', key)).to.equal('text');
  });

  it('deletes a key emptied from both sides of a partition once a command loads it from disk', async () => {
    await ring.run(1, 'SADD', key, 'a', 'b');
    await ring.time.advance(100);
    const heal = ring.isolateFirstNode();
    await ring.time.advance(3000);
    expect(await ring.run(0, 'SREM', key, 'a')).to.equal(1);
    expect(await ring.run(1, 'SREM', key, 'b')).to.equal(1);
    await ring.time.advance(2000);
    for (const node of ring.present) ring.crash(node, 'process');
    heal();
    await ring.startAll();
    await ring.time.advance(healedMs);
    await restartAll();
    await ring.time.advance(5000);
    expect(await ring.run(1, 'SCARD', key)).to.equal(0);
    await ring.time.advance(5000);
    for (const node of ring.present) expect(await ring.run(node, 'EXISTS', key)).to.equal(0);
  });

  it('eventually deletes an emptied key whose chunks were written before a restart', async () => {
    await ring.run(1, 'SADD', `{${key}}source`, ...namesOf(1001));
    await ring.run(1, 'COPY', `{${key}}source`, key);
    await restartAll();
    expect(await popAll(2000)).to.have.length(1001);
    await ring.time.advance(15_000);
    for (const node of ring.present) expect(await ring.run(node, 'EXISTS', key)).to.equal(0);
  });

  it('deletes an emptied key written before a restart at once, and purges its tombstones', async () => {
    await ring.run(1, 'SADD', key, ...namesOf(10));
    await restartAll();
    expect(await popAll()).to.have.length(10);
    expect(await ring.run(0, 'EXISTS', key)).to.equal(0);
    await ring.time.advance(15 * 60_000);
    for (const node of ring.present) {
      expect((await ring.info(node)).get('tombstones'), `n${node + 1}`).to.equal('0');
    }
  });
});
