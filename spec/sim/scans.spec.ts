/** SSCAN, HSCAN and ZSCAN on a node that is modified, crashed and restarted between pages. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { SimNode } from './sim-node.ts';

type Page = readonly [cursor: string, items: readonly string[]];

interface Scan {
  readonly name: string;
  /** Builds the command that adds the given elements. */
  readonly add: (names: readonly string[]) => readonly string[];
  readonly remove: string;
  /** Number of reply items per element. */
  readonly items: number;
}

const scans: readonly Scan[] = [
  { name: 'SSCAN', add: (names) => ['SADD', 'k', ...names], remove: 'SREM', items: 1 },
  {
    name: 'HSCAN',
    add: (names) => ['HSET', 'k', ...names.flatMap((name) => [name, 'v'])],
    remove: 'HDEL',
    items: 2,
  },
  {
    name: 'ZSCAN',
    add: (names) => ['ZADD', 'k', ...names.flatMap((name) => ['1', name])],
    remove: 'ZREM',
    items: 2,
  },
];

const permanent = Array.from({ length: 700 }, (_, n) => `stays ${n}`);
const changes = fc.array(fc.tuple(fc.boolean(), fc.nat(400)), { minLength: 1, maxLength: 12 });

describe('a scan of a collection', () => {
  for (const { name: scan, add, remove, items } of scans) {
    it(`terminates and returns every element that exists throughout the scan (${scan})`, async () => {
      await fc.assert(
        fc.property(fc.integer({ min: 5, max: 300 }), changes, async (count, between) => {
          const node = await new SimNode(1).start();
          await node.run(...add(permanent));
          const seen = new Set<string>();
          let cursor = '0';
          let pages = 0;
          do {
            const [next, page] = (await node.run(scan, 'k', cursor, 'COUNT', count)) as Page;
            for (let at = 0; at < page.length; at += items) seen.add(page[at] ?? '');
            cursor = next;
            pages += 1;
            for (const [isAdded, n] of between) {
              const name = `other ${n + pages}`;
              await node.run(...(isAdded ? add([name]) : [remove, 'k', name]));
            }
            if (pages % 4 !== 1) continue;
            node.crash('process');
            await node.start();
          } while (cursor !== '0');
          expect(permanent.filter((name) => !seen.has(name))).to.deep.equal([]);
          const maxElements = permanent.length + between.length * pages;
          expect(pages).to.be.at.most(Math.ceil(maxElements / count) + 1);
        }),
        { numRuns: 4 },
      );
    });
  }
});
