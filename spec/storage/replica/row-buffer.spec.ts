import { expect } from 'chai';
import * as fc from 'fast-check';
import { Elements } from '../../../lib/model/collections/elements.ts';
import { defaultPageLimits } from '../../../lib/model/collections/paged-store.ts';
import { RowBuffer } from '../../../lib/storage/replica/collections/row-buffer.ts';

const name = fc.stringMatching(/^[a-e]{1,2}$/);
const value = fc.stringMatching(/^[0-3]$/);

describe('RowBuffer', () => {
  it('lets rows add, replace and remove the elements of a pack, whenever it is flushed', async () => {
    await fc.assert(
      fc.property(
        fc.dictionary(name, value, { maxKeys: 8 }),
        fc.dictionary(name, fc.option(value), { minKeys: 10 }),
        fc.integer({ min: 0, max: 12 }),
        fc.integer({ min: 0, max: 600 }),
        (packed, rows, maxSmallElements, maxBytes) => {
          const limits = { ...defaultPageLimits, maxSmallElements, maxPageEntries: 4 };
          const elements = new Elements({ primaryOrder: 'hash', sortKeyOf: (v) => v }, 1, limits);
          for (const [key, text] of Object.entries(packed)) elements.put(key, text);
          const buffer = new RowBuffer(maxBytes);
          for (const [key, text] of Object.entries(rows)) {
            if (text === null) buffer.remove(elements, key);
            else buffer.add(elements, key, text);
            if (buffer.isFull) Array.from(buffer.flush());
          }
          Array.from(buffer.flush());
          expect(buffer.bytes).to.equal(0);
          const expected = Object.entries({ ...packed, ...rows })
            .filter(([, text]) => text !== null)
            .map(([key, text]) => `${text} ${key}`)
            .sort();
          const textOf = (one: { name: string; value: string }) => `${one.value} ${one.name}`;
          expect([...elements].map(textOf).sort()).to.deep.equal(expected);
          const byValue = elements.ranked('value');
          expect([...byValue.range(0, byValue.size)].map(textOf)).to.deep.equal(expected);
        },
      ),
      { numRuns: 500 },
    );
  });
});
