/** Owners whose disks are full, either intermittently or all at once. */
import { expect } from 'chai';
import { noop } from '../../lib/base/maybe-promise.ts';
import { SimRing } from './sim-ring.ts';

const full = 0;
const empty = Number.POSITIVE_INFINITY;

describe('full disks', () => {
  it("loses no list operations while the coordinator's disk repeatedly fills and empties", async () => {
    const ring = await new SimRing(1, { nodes: 5 }).bootstrap();
    const lists = new Map<string, string[]>();
    for (let at = 0; lists.size < 20; at += 1) {
      const [first] = (await ring.run(0, 'DYN.RING', 'OWNERS', `list${at}`)) as readonly string[];
      if (first === 'n5') lists.set(`list${at}`, []);
    }
    let count = 0;
    const step = async ([key, items]: readonly [string, string[]]): Promise<void> => {
      count += 1;
      const node = count % 4;
      if ((count * 7919) % 5 < 3) {
        items.push(`item${count}`);
        expect(await ring.run(node, 'RPUSH', key, `item${count}`)).to.equal(items.length);
      } else expect(await ring.run(node, 'LPOP', key), key).to.equal(items.shift() ?? null);
    };
    for (let round = 0; round < 40; round += 1) {
      ring.at(4).disk.setFreeBytes(round % 2 === 0 ? full : empty);
      await Promise.all([...lists].map(step));
      await ring.time.advance((round * 37) % 300);
    }
  });

  it('keeps serving reads when every disk is full', async () => {
    const ring = await new SimRing(2, { nodes: 3 }).bootstrap();
    await ring.run(0, 'SET', 'text', 'x');
    await ring.run(0, 'HSET', 'hash', 'field', 'value');
    for (const node of ring.present) ring.at(node).disk.setFreeBytes(full);
    for (const node of ring.present) {
      ring.begin(node, ring.session(node), 'SET', `k${node}`, 'x').listen(noop, noop);
    }
    await ring.time.advance(6000);
    for (const node of ring.present) {
      expect(await ring.run(node, 'GET', 'text')).to.equal('x');
      expect(await ring.run(node, 'HGET', 'hash', 'field')).to.equal('value');
      expect(await ring.run(node, 'SET', 'text', 'x')).to.match(/^-(MISCONF|UNCERTAIN) /);
      expect(await ring.run(node, 'HSET', 'hash', 'field', 'value')).to.match(/^-/);
    }
    for (const node of ring.present) ring.at(node).disk.setFreeBytes(empty);
    await ring.time.advance(6000);
    expect(await ring.run(1, 'HSET', 'hash', 'other', 'value')).to.equal(1);
  });
});
