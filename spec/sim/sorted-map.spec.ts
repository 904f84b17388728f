import { expect } from 'chai';
import * as fc from 'fast-check';
import { type FrozenMap, SortedMap } from './sorted-map.ts';

const names = [...'abcdef'];

describe('SortedMap', () => {
  it('keeps each frozen view unchanged by later writes', async () => {
    const steps = fc.array(
      fc.record({
        name: fc.constantFrom(...names),
        kind: fc.constantFrom('set', 'delete', 'freeze'),
      }),
      { maxLength: 40, size: 'max' },
    );
    await fc.assert(
      fc.property(steps, (drawn) => {
        const map = new SortedMap();
        const views: { view: FrozenMap; copy: SortedMap }[] = [];
        for (const [at, { name, kind }] of drawn.entries()) {
          if (kind === 'freeze') views.push({ view: map.freeze(), copy: map.copy() });
          else map.set(name, kind === 'set' ? Buffer.of(at) : undefined);
        }
        for (const { view, copy } of views) {
          expect(view.range('b', 'f')).to.deep.equal(copy.range('b', 'f'));
          for (const name of names) expect(view.get(name), name).to.equal(copy.get(name));
        }
      }),
    );
  });
});
