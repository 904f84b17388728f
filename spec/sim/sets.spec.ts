/** How concurrent changes to sets and hashes merge after a network partition. */
import { expect } from 'chai';
import { SimRing } from './sim-ring.ts';

const nodes = [0, 1, 2];
const settleMs = 20_000;
/** With R = W = 1, both sides of a partition stay available. */
const directives = { quorum: '3 1 1' };

/** Runs `before`, partitions the ring, runs each side's commands and heals the partition. */
async function afterPartition(
  seed: number,
  before: readonly string[],
  sides: readonly (readonly [node: number, command: string, answer: unknown])[],
): Promise<SimRing> {
  const ring = await new SimRing(seed, { nodes: 3, directives }).bootstrap();
  for (const command of before) await ring.run(1, ...command.split(' '));
  await ring.time.advance(500);
  const links = [1, 2].flatMap((other) => [[0, other] as const, [other, 0] as const]);
  for (const [a, b] of links) ring.cut(a, b);
  await ring.time.advance(3000);
  for (const [node, command, reply] of sides) {
    expect(await ring.run(node, ...command.split(' ')), command).to.deep.equal(reply);
    await ring.time.advance(20);
  }
  for (const [a, b] of links) ring.heal(a, b);
  await ring.time.advance(3000);
  return ring;
}

/** Waits until all nodes give the same reply and returns it, sorted if it is an array. */
async function convergedReply(ring: SimRing, ...command: string[]): Promise<unknown> {
  let latest: unknown;
  const allAgree = async (): Promise<boolean> => {
    const replies = new Set<string>();
    for (const node of nodes) {
      const reply = await ring.run(node, ...command);
      latest = Array.isArray(reply) ? reply.toSorted() : reply;
      replies.add(JSON.stringify(latest));
    }
    return replies.size === 1;
  };
  await ring.until(allAgree, settleMs, `all nodes give the same reply to ${command.join(' ')}`);
  return latest;
}

describe('sets and hashes after a network partition', () => {
  it('keep the members added on both sides', async () => {
    const ring = await afterPartition(
      51,
      ['SADD cart bread'],
      [
        [0, 'SADD cart milk', 1],
        [1, 'SADD cart beer wine', 2],
        [0, 'SCARD cart', 2],
        [1, 'SCARD cart', 3],
      ],
    );
    expect(await convergedReply(ring, 'SMEMBERS', 'cart')).to.deep.equal([
      'beer',
      'bread',
      'milk',
      'wine',
    ]);
    expect(await convergedReply(ring, 'SCARD', 'cart')).to.equal(4);
  });

  it('drop a member removed on one side unless the other side added it again', async () => {
    const ring = await afterPartition(
      52,
      ['SADD cart bread milk beer', 'SADD other milk', 'ZADD ranks 1 a 2 b'],
      [
        [0, 'SREM cart bread milk', 2],
        [0, 'SREM other milk', 1],
        [0, 'ZREM ranks a b', 2],
        [1, 'SADD cart milk', 0],
        [1, 'SMOVE cart other beer', 1],
        [1, 'SADD other milk', 0],
        [1, 'ZADD ranks 1 a', 0],
      ],
    );
    expect(await convergedReply(ring, 'SMEMBERS', 'cart')).to.deep.equal(['milk']);
    expect(await convergedReply(ring, 'SMEMBERS', 'other')).to.deep.equal(['beer', 'milk']);
    expect(await convergedReply(ring, 'ZRANGE', 'ranks', '0', '-1')).to.deep.equal(['a']);
  });

  it('keep only the elements written concurrently with a DEL', async () => {
    const ring = await afterPartition(
      53,
      ['SADD cart bread milk', 'HSET user name Ann age 30'],
      [
        [0, 'DEL cart user', 2],
        [1, 'SADD cart beer', 1],
        [1, 'HSET user name Bob', 0],
        [0, 'EXISTS cart user', 0],
      ],
    );
    expect(await convergedReply(ring, 'SMEMBERS', 'cart')).to.deep.equal(['beer']);
    expect(await convergedReply(ring, 'HKEYS', 'user')).to.deep.equal(['name']);
    expect(await convergedReply(ring, 'HGET', 'user', 'name')).to.equal('Bob');
  });

  it('keep the later value of a conflicting field, and fields written on only one side', async () => {
    const ring = await afterPartition(
      54,
      ['HSET user name Ann age 30'],
      [
        [1, 'HSET user name Bob', 0],
        [0, 'HSET user name Cleo city Rome', 1],
        [1, 'HDEL user age', 1],
      ],
    );
    expect(await convergedReply(ring, 'HKEYS', 'user')).to.deep.equal(['city', 'name']);
    expect(await convergedReply(ring, 'HGET', 'user', 'name')).to.equal('Cleo');
  });
});
