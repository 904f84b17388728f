import { expect } from 'chai';
import fc from 'fast-check';
import { Elements } from '../../../lib/model/collections/elements.ts';
import type { Element, ElementOrder } from '../../../lib/model/collections/ordering.ts';

const orders: { readonly [order in ElementOrder]: (a: Element, b: Element) => boolean } = {
  name: (a, b) => a.name < b.name,
  value: (a, b) => a.value < b.value || (a.value === b.value && a.name < b.name),
};

/**
 * Generates batches that add or delete `many` numbered elements, so that runs fill up and empty.
 */
const steps = fc.array(
  fc.record({
    kind: fc.constantFrom<'set' | 'delete'>('set', 'set', 'delete'),
    from: fc.nat(3000),
    many: fc.oneof(fc.nat(3), fc.nat(1500)),
    stride: fc.constantFrom(-1, 1, 7),
    value: fc.constantFrom('', 'a', 'b'),
  }),
  { minLength: 1, maxLength: 12 },
);

/** The lower threshold makes some collections use slabs. */
const maxMap = fc.constantFrom(100, 10_000);

describe('rank index', () => {
  for (const order of Object.keys(orders) as ElementOrder[]) {
    it(`behaves like an array sorted by ${order}`, () => {
      fc.assert(
        fc.property(steps, fc.nat(4000), fc.nat(4000), maxMap, (changes, a, b, threshold) => {
          const elements = new Elements(1, threshold);
          for (const { kind, from, many, stride, value } of changes) {
            for (let count = 0; count < many; count += 1) {
              const name = String(from + count * stride);
              if (kind === 'set') elements.set(name, value === '' ? name.slice(-2) : value);
              else elements.delete(name);
            }
            // Query between batches too, so that the index has to be maintained incrementally.
            elements.ranked(order).at(1);
          }
          const ranked = elements.ranked(order);
          const sorted = [...elements].sort((x, y) => (orders[order](x, y) ? -1 : 1));
          expect(ranked.size).to.equal(sorted.length);
          expect([...ranked.range()]).to.deep.equal(sorted);
          for (const _ of elements.buildIndex(order));
          expect([...elements.ranked(order).range()]).to.deep.equal(sorted);
          const [from, to] = a < b ? [a, b] : [b, a];
          expect([...ranked.range(from, to)]).to.deep.equal(sorted.slice(from, to));
          const backwards = sorted.slice(from, to).reverse();
          expect([...ranked.range(from, to, true)]).to.deep.equal(backwards);
          for (const rank of [0, 1, from, to, sorted.length - 1]) {
            const element = sorted[rank];
            expect(ranked.at(rank)).to.deep.equal(element);
            if (element !== undefined) expect(ranked.rankOf(element)).to.equal(rank);
          }
          const wanted = sorted[from]?.value ?? '15';
          const ranks = [...sorted.keys()].filter((rank) => sorted[rank]?.value === wanted);
          expect([...ranked.ranksOf(wanted)]).to.deep.equal(ranks);
          const lastRanks = ranks.filter((rank) => rank >= sorted.length - to).reverse();
          expect([...ranked.ranksOf(wanted, true, to)]).to.deep.equal(lastRanks);
          const middle = { name: '15', value: '15', hash: 2 ** 31 };
          const before = sorted.filter((element) => orders[order](element, middle)).length;
          expect(ranked.rankOf(middle)).to.equal(before);
        }),
        { numRuns: 30 },
      );
    });
  }
});
