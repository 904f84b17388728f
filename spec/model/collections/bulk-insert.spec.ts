import { expect } from 'chai';
import * as fc from 'fast-check';
import { BulkInsert } from '../../../lib/model/collections/bulk-insert.ts';
import { Elements } from '../../../lib/model/collections/elements.ts';
import { defaultPageLimits } from '../../../lib/model/collections/paged-store.ts';
import { sortEntries } from '../../../lib/model/collections/pages/entry-sort.ts';
import { SeededRandom } from '../../sim/seeded-random.ts';
import { tinyIndexLimits } from '../../sim/tiny-pages.ts';

function finish<T>(steps: Generator<void, T>): T {
  for (;;) {
    const step = steps.next();
    if (step.done) return step.value;
  }
}

describe('sortEntries', () => {
  it('sorts stably, also across its pauses', () => {
    const random = new SeededRandom(1);
    for (const length of [0, 1, 2, 3, 1000, 20_000, 50_001]) {
      const keys = Array.from({ length }, () => ({
        prefix: random.below(500),
        rest: random.below(5),
      }));
      const entries = {
        prefixes: Float64Array.from(keys, ({ prefix }) => prefix),
        offsets: Uint32Array.from(keys.keys()),
      };
      const compare = (a: number, b: number) => (keys[a]?.rest ?? 0) - (keys[b]?.rest ?? 0);
      const expected = [...keys.keys()].sort(
        (a, b) => (keys[a]?.prefix ?? 0) - (keys[b]?.prefix ?? 0) || compare(a, b),
      );
      expect(finish(sortEntries(entries, compare)).join()).to.equal(expected.join());
    }
  });
});

describe('BulkInsert', () => {
  const sortKeyOf = (value: string) => (value.startsWith('-') ? undefined : value);
  const contents = ({ paged, textBytes, primary }: Elements) => ({
    textBytes,
    primary: primary.slice(0, primary.size).map(({ name, value }) => [name, value]),
    byValue: [...(paged?.byValue.range() ?? [])],
  });

  it('has the same result as single inserts, and detects duplicates', async () => {
    const name = fc.nat(150).map((number) => `name\xff${number}`);
    const value = fc.constantFrom('', '-', 'a', 'b', 'long prefix 1', 'long prefix 2');
    await fc.assert(
      fc.property(
        fc.array(fc.tuple(name, value), { maxLength: 80, size: 'max' }),
        fc.constantFrom('hash' as const, 'name' as const),
        fc.nat(),
        (pairs, primaryOrder, seed) => {
          const limits = tinyIndexLimits(new SeededRandom(seed));
          const create = () => new Elements({ primaryOrder, sortKeyOf }, seed, limits);
          const [single, loaded] = [create(), create()];
          const bulk = new BulkInsert(loaded);
          for (const pair of pairs) {
            single.put(...pair);
            bulk.add(...pair);
            if (bulk.isFull) finish(bulk.flush());
          }
          finish(bulk.flush());
          expect(contents(loaded)).to.deep.equal(contents(single));
          expect(bulk.hasDuplicates).to.equal(single.size < pairs.length);
          expect(bulk.bytes).to.equal(0);
        },
      ),
    );
  });

  it('combines the values of a name in the order of their addition', async () => {
    const pair = fc.tuple(fc.nat(40).map(String), fc.integer({ min: 100, max: 999 }).map(String));
    // This is neither commutative nor associative.
    const combine = (earlier: string, later: string) => `${100 + ((7 * +earlier + +later) % 900)}`;
    await fc.assert(
      fc.property(fc.array(pair, { maxLength: 200, size: 'max' }), fc.nat(), (pairs, seed) => {
        const limits = tinyIndexLimits(new SeededRandom(seed));
        const create = () => new Elements({ primaryOrder: 'hash', sortKeyOf }, seed, limits);
        const [single, loaded] = [create(), create()];
        const bulk = new BulkInsert(loaded, combine);
        for (const [name, value] of pairs) {
          const earlier = single.get(name);
          single.put(name, earlier === undefined ? value : combine(earlier, value));
          bulk.add(name, value);
          if (bulk.isFull) finish(bulk.flush());
        }
        finish(bulk.flush());
        expect(contents(loaded)).to.deep.equal(contents(single));
      }),
    );
  });

  it('fills the pages of both trees, even if all values are equal', () => {
    const elements = new Elements({ primaryOrder: 'hash', sortKeyOf });
    const bulk = new BulkInsert(elements);
    const count = 50_000;
    for (let at = 0; at < count; at += 1) bulk.add(String((at * 7919) % count), 'same');
    finish(bulk.flush());
    const fullPages = (2 * count) / defaultPageLimits.maxPageEntries;
    expect(elements.paged?.pager.dirtyPages).to.be.within(fullPages, 1.1 * fullPages);
  });
});
