import { expect } from 'chai';
import * as fc from 'fast-check';
import { LinkedMap } from '../../lib/base/linked-map.ts';

describe('LinkedMap', () => {
  it('behaves like a Map and reports the least recently set entry as the oldest', async () => {
    const step = fc.record({
      key: fc.integer({ min: 0, max: 6 }),
      does: fc.constantFrom('set', 'set', 'set', 'delete', 'evict', 'clear'),
    });
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 80 }), (steps) => {
        const map = new LinkedMap<number, number>();
        const model = new Map<number, number>();
        for (const [at, { key, does }] of steps.entries()) {
          const targetKey = does === 'evict' ? (map.oldest?.key ?? key) : key;
          model.delete(targetKey);
          if (does === 'set') for (const table of [map, model]) table.set(targetKey, at);
          else if (does === 'clear') for (const table of [map, model]) table.clear();
          else map.delete(targetKey);
          const [oldest] = model;
          expect(map.oldest && [map.oldest.key, map.oldest.value]).to.deep.equal(oldest);
          const observed = [map, model].map((table) => [
            table.size,
            table.has(key),
            table.get(key),
          ]);
          expect(observed[0]).to.deep.equal(observed[1]);
        }
      }),
    );
  });
});
