/** Atomicity and availability of MSET, MGET, DEL and EXISTS. */

import { expect } from 'chai';
import { peerKinds } from '../../lib/cluster/transport/peer-messages.ts';
import { corruptRow, lastRowOf, restartNode } from './corruption.ts';
import { keysOfOneGroup, simulateMultiKey } from './multi-key.ts';
import { SimRing } from './sim-ring.ts';

function mset(keys: readonly string[], value: string): string[] {
  return ['MSET', ...keys.flatMap((key) => [key, value])];
}

function pipeline(ring: SimRing, node: number, requests: readonly string[][]): Promise<unknown[]> {
  const connection = ring.connect(node);
  return ring.time.run(Promise.all(requests.map((words) => connection.send(...words))));
}

async function createRing(
  nodes: number,
  value = 'old',
  count = 8,
): Promise<{ ring: SimRing; keys: string[] }> {
  const ring = await new SimRing(7, { nodes }).bootstrap();
  const keys = await keysOfOneGroup(ring, count);
  expect(await ring.run(0, ...mset(keys, value))).to.equal('+OK');
  await ring.time.advance(5000);
  return { ring, keys };
}

/** Returns the virtual time that a command takes. */
async function durationMs(
  ring: SimRing,
  node: number,
  words: string[],
  expected: unknown,
): Promise<number> {
  const sinceMs = ring.time.nowMs;
  expect(await ring.run(node, ...words)).to.deep.equal(expected);
  return ring.time.nowMs - sinceMs;
}

describe('multi-key commands', () => {
  for (let seed = 1; seed <= 8; seed += 1) {
    it(`never see part of each other (seed ${seed})`, async () => {
      expect((await simulateMultiKey(seed)).failures).to.deep.equal([]);
    });
  }

  it('read large uncached values without leases, on owners and other nodes', async () => {
    const value = 'v'.repeat(20_000);
    const { ring, keys } = await createRing(5, value);
    for (const node of ring.present) await restartNode(ring, node);
    ring.droppedKinds.add(peerKinds.acquireLease);
    for (const node of ring.present)
      expect(
        await durationMs(
          ring,
          node,
          ['MGET', ...keys],
          keys.map(() => value),
        ),
      ).to.be.below(80);
  });

  for (const hung of [1, 2]) {
    it(`read without waiting for the failover of hung node ${hung}`, async () => {
      const { ring, keys } = await createRing(3);
      ring.pause(hung);
      expect(
        await durationMs(
          ring,
          0,
          ['MGET', ...keys],
          keys.map(() => 'old'),
        ),
      ).to.be.below(200);
      expect(await ring.run(0, ...mset(keys, 'new'))).to.equal('+OK');
    });
  }

  it('write to fallbacks when the owners have just crashed', async () => {
    const { ring, keys } = await createRing(5);
    const owners = (await ring.run(0, 'DYN.RING', 'OWNERS', 'k0')) as string[];
    const isOwner = (node: number): boolean => owners.includes(`n${node + 1}`);
    for (const node of ring.present.filter(isOwner)) ring.crash(node, 'process');
    const other = ring.present.findIndex((node) => !isOwner(node));
    expect(await ring.run(other, ...mset(keys, 'new'))).to.equal('+OK');
  });

  for (const [nodes, count] of [
    [1, 8],
    [1, 1500],
    [3, 8],
  ] as const) {
    it(`replace a corrupt row in pipeline order (${nodes} nodes, ${count} keys)`, async () => {
      const { ring, keys } = await createRing(nodes, 'old', count);
      corruptRow(ring, 0, lastRowOf(ring, 0, 'k0'));
      await restartNode(ring, 0);
      const requests = [mset(keys, 'new'), ['SET', 'k1', 'later'], ['MGET', 'k0', 'k1', 'k2']];
      expect(await pipeline(ring, 0, requests)).to.deep.equal([
        '+OK',
        '+OK',
        ['new', 'later', 'new'],
      ]);
    });
  }

  it('are atomic for thousands of uncached keys on a single node', async () => {
    const { ring, keys } = await createRing(1, 'old', 3000);
    await restartNode(ring, 0);
    const reversed = keys.toReversed();
    const requests = [
      ['MGET', ...keys],
      mset(reversed, 'new'),
      ['MGET', ...keys],
      ['DEL', ...reversed],
      ['MGET', 'k0', 'k2999'],
    ];
    const replies = await ring.time.run(
      Promise.all(requests.map((words) => ring.connect(0).send(...words))),
    );
    const distinct = replies.map((reply) => (Array.isArray(reply) ? [...new Set(reply)] : reply));
    expect(distinct).to.deep.equal([['old'], '+OK', ['new'], 3000, [null]]);
  });
});
