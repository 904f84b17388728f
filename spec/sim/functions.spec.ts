/** Function libraries after a restart of all nodes, and under concurrent loads. */
import { expect } from 'chai';
import { keyFamilies, nodeMetadataKey } from '../../lib/storage/engine/keys.ts';
import { SimRing } from './sim-ring.ts';
import type { SimStorage } from './sim-storage.ts';

const library = (name: string): string =>
  `#!lua name=${name}\nredis.register_function('${name}', function() return '${name}' end)`;

const isLibraryIndex = (key: Buffer): boolean => key.equals(nodeMetadataKey('libraries'));

for (const nodes of [1, 3]) {
  describe(`function libraries after all ${nodes} node(s) crash`, () => {
    let ring: SimRing;
    beforeEach(async () => {
      ring = await new SimRing(49, { nodes }).bootstrap();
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
      // Let the startup scans finish, so that they are not mistaken for a library scan.
      await ring.time.advance(5000);
    }

    /** Uses the libraries and returns true if that made any node scan its keys. */
    async function triggersScan(): Promise<boolean> {
      let cursors = 0;
      for (const { disk } of ring.machines) {
        const cursor = disk.cursor.bind(disk);
        disk.cursor = (range) => {
          if (range.from[0] === keyFamilies.data) cursors += 1;
          return cursor(range);
        };
      }
      expect(String(await ring.run(nodes - 1, 'FCALL', 'c', 0))).to.equal('c');
      expect(await ring.run(nodes - 1, 'FUNCTION', 'LIST')).to.have.length(2);
      return cursors > 0;
    }

    it('are found without scanning all keys', async () => {
      await restart();
      expect(await triggersScan()).to.equal(false);
    });

    for (const damage of ['drop', 'flipBit'] as const) {
      it(`are recovered by a single scan if every node loses its library index: ${damage}`, async () => {
        await restart((disk) => disk[damage](isLibraryIndex));
        expect(await triggersScan()).to.equal(true);
        await restart();
        expect(await triggersScan()).to.equal(false);
      });
    }
  });
}

describe('concurrent loads of libraries that define the same function', () => {
  const loadAt = (ring: SimRing, node: number, name: string) => {
    const source = `#!lua name=${name}\nredis.register_function('f', function() return '${name}' end)`;
    return ring.begin(node, ring.session(node), 'FUNCTION', 'LOAD', source);
  };

  it('rejects the second load when both go through one node', async () => {
    const ring = await new SimRing(50, { nodes: 3 }).bootstrap();
    const replies = await ring.time.run(Promise.all([loadAt(ring, 0, 'b'), loadAt(ring, 0, 'a')]));
    expect(replies).to.deep.equal(['b', '-ERR Function f already exists']);
  });

  it('resolves to the same function on all nodes when the loads go through different nodes', async () => {
    const ring = await new SimRing(50, { nodes: 3 }).bootstrap();
    await ring.time.run(Promise.all([loadAt(ring, 0, 'b'), loadAt(ring, 1, 'a')]));
    for (const node of ring.present) expect(await ring.run(node, 'FCALL', 'f', 0)).to.equal('a');
  });
});
