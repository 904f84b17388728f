/** How list pushes and pops merge after a network partition or data loss. */
import { expect } from 'chai';
import { SimRing } from './sim-ring.ts';

const nodes = [0, 1, 2];
const settleMs = 20_000;
/** With R = W = 1, both sides of a partition stay available. */
const directives = { quorum: '3 1 1' };

/** Waits until all nodes return the same list, and returns it. */
async function convergedList(ring: SimRing, key: string): Promise<readonly string[]> {
  let latest: readonly string[] = [];
  const allAgree = async (): Promise<boolean> => {
    const lists: string[] = [];
    for (const node of nodes) {
      latest = (await ring.run(node, 'LRANGE', key, 0, -1)) as readonly string[];
      lists.push(JSON.stringify(latest));
    }
    return new Set(lists).size === 1 && Array.isArray(latest);
  };
  await ring.until(allAgree, settleMs, 'all nodes show the same list');
  return latest;
}

describe('a list in a simulated ring', () => {
  it('keeps the items pushed on both sides of a partition, in chronological order', async () => {
    const ring = await new SimRing(41, { nodes: 3, directives }).bootstrap();
    expect(await ring.run(1, 'RPUSH', 'queue', 'first')).to.equal(1);
    await ring.time.advance(500);
    const heal = ring.isolateFirstNode();
    await ring.time.advance(3000);
    const pushed: string[] = [];
    for (let round = 0; round < 10; round += 1) {
      const node = round % 2;
      expect(await ring.run(node, 'RPUSH', 'queue', `item ${round}`)).to.be.a('number');
      pushed.push(`item ${round}`);
      await ring.time.advance(20);
    }
    heal();
    await ring.time.advance(3000);
    expect(await convergedList(ring, 'queue')).to.deep.equal(['first', ...pushed]);
  });

  for (const loss of ['drop', 'flipBit'] as const) {
    for (const where of ['that is connected', 'that is cut off', 'that starts cut off'] as const) {
      it(`survives a push at an owner ${where} and has lost the items from its disk (${loss})`, async () => {
        const ring = await new SimRing(43, { nodes: 3, directives }).bootstrap();
        const keys = Array.from({ length: 12 }, (_, at) => `queue ${at}`);
        for (const key of keys) {
          await ring.run(0, 'RPUSH', key, 'needed', 'done');
          await ring.run(0, 'RPOP', key);
        }
        const others = Array.from({ length: 4000 }, (_, at) => [`{other}${at}`, 'v']);
        if (where === 'that starts cut off') await ring.run(0, 'MSET', ...others.flat());
        await ring.time.advance(500);
        ring.crash(0, 'process');
        const { disk } = ring.at(0);
        const lost = [...disk.rows].filter(([, row]) => row.includes('needed'));
        expect(lost).to.have.length(keys.length);
        for (const [name] of lost) disk[loss]((key) => key.toString('latin1') === name);
        let heal = where === 'that starts cut off' ? ring.isolateFirstNode() : () => {};
        // With many keys on a slow disk, requests arrive before the startup check detects the loss.
        if (where === 'that starts cut off') disk.slowness = 200;
        await ring.time.run(ring.start(0));
        if (where === 'that is cut off') {
          heal = ring.isolateFirstNode();
          await ring.time.advance(15_000);
        }
        const replies: unknown[] = [];
        for (const key of keys) replies.push(await ring.run(0, 'RPUSH', key, 'new'));
        heal();
        disk.slowness = 1;
        for (const [at, key] of keys.entries()) {
          if (where === 'that is connected') expect(replies[at], key).to.equal(2);
          const items = typeof replies[at] === 'number' ? ['needed', 'new'] : ['needed'];
          expect(await convergedList(ring, key), `${key}: ${replies[at]}`).to.deep.equal(items);
        }
        await ring.time.advance(settleMs);
        ring.isolateFirstNode();
        await ring.time.advance(3000);
        expect(await ring.run(0, 'LPOP', keys[0] ?? ''), 'the replica is repaired').to.equal(
          'needed',
        );
      });
    }
  }

  it('keeps both items when two sides of a partition insert at the same position', async () => {
    const ring = await new SimRing(42, { nodes: 3, directives }).bootstrap();
    expect(await ring.run(1, 'RPUSH', 'list', 'a', 'z')).to.equal(2);
    await ring.time.advance(500);
    const heal = ring.isolateFirstNode();
    await ring.time.advance(3000);
    const inserted = [0, 1].map((node) =>
      ring.run(node, 'LINSERT', 'list', 'BEFORE', 'z', `by ${node}`),
    );
    expect(await Promise.all(inserted)).to.deep.equal([3, 3]);
    expect(await ring.run(0, 'LPOP', 'list')).to.equal('a');
    heal();
    await ring.time.advance(3000);
    const [one, other, last, ...more] = await convergedList(ring, 'list');
    expect([one, other].sort()).to.deep.equal(['by 0', 'by 1']);
    expect([last, ...more]).to.deep.equal(['z']);
  });

  it('bounds the tombstones of a queue that never empties, even while an owner is down', async () => {
    const ring = await new SimRing(43, { nodes: 3 }).bootstrap();
    const items = (round: number): readonly string[] =>
      Array.from({ length: 400 }, (_, at) => `${round}:${at}`);
    // Elements of an earlier generation of the key must not block cleanup of the next.
    await ring.run(0, 'RPUSH', 'queue', ...items(0));
    await ring.run(0, 'LPOP', 'queue');
    await ring.run(0, 'DEL', 'queue');
    await ring.run(0, 'RPUSH', 'queue', ...items(0));
    for (let round = 1; round <= 30; round += 1) {
      if (round === 10) {
        ring.crash(2, 'process');
        await ring.time.advance(2000);
      }
      if (round === 20) await ring.startAll();
      expect(await ring.run(round % 2, 'RPUSH', 'queue', ...items(round))).to.equal(800);
      const popped = await ring.run((round + 1) % 2, 'LPOP', 'queue', 400);
      expect(popped).to.deep.equal(items(round - 1));
      // Give the simulated disks time to keep up.
      await ring.time.advance(100);
    }
    const tombstones = async (): Promise<number> => {
      const infos = await Promise.all(nodes.map((node) => ring.info(node)));
      return Math.max(...infos.map((info) => Number(info.get('tombstones'))));
    };
    await ring.until(
      async () => (await tombstones()) < 3000,
      10_000,
      'most tombstones are removed',
    );
    expect(await convergedList(ring, 'queue')).to.deep.equal(items(30));
  });
});
