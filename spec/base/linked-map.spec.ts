import { expect } from 'chai';
import fc from 'fast-check';
import { LinkedMap } from '../../lib/base/linked-map.ts';

describe('LinkedMap', () => {
  it('behaves like a Map and reports the least recently set entry as the oldest', () => {
    const step = fc.record({
      key: fc.integer({ min: 0, max: 6 }),
      does: fc.constantFrom('set', 'set', 'set', 'delete', 'evict', 'clear'),
    });
    fc.assert(
      fc.property(fc.array(step, { maxLength: 80 }), (steps) => {
        const map = new LinkedMap<number, number>();
        const model = new Map<number, number>();
        for (const [at, { key, does }] of steps.entries()) {
          const named = does === 'evict' ? (map.oldest?.key ?? key) : key;
          model.delete(named);
          if (does === 'set') for (const one of [map, model]) one.set(named, at);
          else if (does === 'clear') for (const one of [map, model]) one.clear();
          else map.delete(named);
          const [oldest] = model;
          expect(map.oldest && [map.oldest.key, map.oldest.value]).to.deep.equal(oldest);
          const told = [map, model].map((one) => [one.size, one.has(key), one.get(key)]);
          expect(told[0]).to.deep.equal(told[1]);
        }
      }),
    );
  });
});
