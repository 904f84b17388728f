import { expect } from 'chai';
import {
  compareStrings,
  type Element,
  type Ordering,
  sortPrefixByOrder,
} from '../../../lib/model/collections/ordering.ts';
import { sortElements } from '../../../lib/model/collections/sort-elements.ts';

const count = 50_000;
/** One step sorts about a thousand elements or merges a few thousand. */
const maxComparisons = 20_000;

/** Orders elements by name and calls `onCompare` for each comparison. */
function byName(onCompare: () => void): Ordering<Element> {
  return {
    prefixOf: sortPrefixByOrder.name,
    prefixAt: sortPrefixByOrder.name,
    hasValue: (item, value) => item.value === value,
    read: (element) => element,
    prefetch: () => {},
    compare: (a, b) => {
      onCompare();
      return compareStrings(a.name, b.name);
    },
  };
}

describe('incremental sort', () => {
  for (const prefix of ['', 'all begin like this: ']) {
    const title = prefix === '' ? 'differ in their first bytes' : 'share a long prefix';
    it(`bounds the comparisons per step when names ${title}`, () => {
      const names = Array.from({ length: count }, (_, at) => {
        return prefix + String((at * 7919) % count).padStart(6, '0');
      });
      let comparisons = 0;
      const steps = sortElements(
        byName(() => {
          comparisons += 1;
        }),
        names.map((name) => ({ name, value: '', hash: 0 })),
      );
      let step = steps.next();
      for (; step.done !== true; step = steps.next()) {
        expect(comparisons).to.be.below(maxComparisons);
        comparisons = 0;
      }
      expect(step.value.items.map(({ name }) => name)).to.deep.equal(names.sort());
    });
  }
});
