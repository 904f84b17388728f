/** Function libraries when every node has started anew. */
import { expect } from 'chai';
import { families, metaKey } from '../../lib/storage/engine/keys.ts';
import { SimRing } from './sim-ring.ts';
import type { SimStorage } from './sim-storage.ts';

const library = (name: string): string =>
  `#!lua name=${name}\nredis.register_function('${name}', function() return '${name}' end)`;

const isRowOfNames = (key: Buffer): boolean => key.equals(metaKey('libraries'));

for (const nodes of [1, 3]) {
  describe(`the function libraries of ${nodes} nodes that were all killed`, () => {
    let ring: SimRing;
    beforeEach(async () => {
      ring = await new SimRing(49, { nodes }).found();
      for (const name of ['a', 'b', 'c']) await ring.run(0, 'FUNCTION', 'LOAD', library(name));
      await ring.run(0, 'FUNCTION', 'DELETE', 'b');
    });

    async function restart(damage?: (disk: SimStorage) => void) {
      await ring.time.advance(100);
      for (const node of ring.present) {
        ring.crash(node, 'process');
        damage?.(ring.at(node).disk);
      }
      await ring.startAll();
      // What a start reads is no search.
      await ring.time.advance(5000);
    }

    /** Uses the libraries; answers whether any node has read through its keys for that. */
    async function isSearched(): Promise<boolean> {
      let cursors = 0;
      for (const { disk } of ring.machines) {
        const cursor = disk.cursor.bind(disk);
        disk.cursor = (range) => {
          if (range.from[0] === families.data) cursors += 1;
          return cursor(range);
        };
      }
      expect(String(await ring.run(nodes - 1, 'FCALL', 'c', 0))).to.equal('c');
      expect(await ring.run(nodes - 1, 'FUNCTION', 'LIST')).to.have.length(2);
      return cursors > 0;
    }

    it('are there without a search of all keys', async () => {
      await restart();
      expect(await isSearched()).to.equal(false);
    });

    for (const damage of ['drop', 'flipBit'] as const) {
      it(`are searched for once if no node has their names: ${damage}`, async () => {
        await restart((disk) => disk[damage](isRowOfNames));
        expect(await isSearched()).to.equal(true);
        await restart();
        expect(await isSearched()).to.equal(false);
      });
    }
  });
}

describe('libraries with the same function that are loaded at the same moment', () => {
  const loadAt = (ring: SimRing, node: number, name: string) => {
    const source = `#!lua name=${name}\nredis.register_function('f', function() return '${name}' end)`;
    return ring.begin(node, ring.session(node), 'FUNCTION', 'LOAD', source);
  };

  it('take turns at one node, so the second one is refused', async () => {
    const ring = await new SimRing(50, { nodes: 3 }).found();
    const answers = await ring.time.run(Promise.all([loadAt(ring, 0, 'b'), loadAt(ring, 0, 'a')]));
    expect(answers).to.deep.equal(['b', '-ERR Function f already exists']);
  });

  it('leave all nodes with the same function, if different ones have taken them', async () => {
    const ring = await new SimRing(50, { nodes: 3 }).found();
    await ring.time.run(Promise.all([loadAt(ring, 0, 'b'), loadAt(ring, 1, 'a')]));
    for (const node of ring.present) expect(await ring.run(node, 'FCALL', 'f', 0)).to.equal('a');
  });
});
