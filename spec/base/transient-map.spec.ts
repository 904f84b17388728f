import { expect } from 'chai';
import * as fc from 'fast-check';
import { TransientMap } from '../../lib/base/transient-map.ts';

describe('TransientMap', () => {
  it('has the contents and order of a Map, also after its entries have moved', async () => {
    const step = fc.record({ key: fc.nat(7), value: fc.option(fc.nat(), { freq: 2 }) });
    await fc.assert(
      fc.property(fc.array(step, { minLength: 200, maxLength: 400 }), (steps) => {
        const map = new TransientMap<number, number>();
        const model = new Map<number, number>();
        for (const { key, value } of steps) {
          if (value === null) expect(map.delete(key)).to.equal(model.delete(key));
          else {
            map.set(key, value);
            model.set(key, value);
          }
          expect(map.has(key)).to.equal(model.has(key));
          expect(map.get(key)).to.equal(model.get(key));
          expect(map.size).to.equal(model.size);
        }
        expect(map.keys()).to.deep.equal([...model.keys()]);
        expect(map.values()).to.deep.equal([...model.values()]);
        expect(map.entries()).to.deep.equal([...model]);
      }),
    );
  });

  it('can be emptied by a loop over its keys', () => {
    const map = new TransientMap<number, number>();
    for (let key = 0; key < 100; key += 1) map.set(key, key);
    const results = map.keys().map((key) => map.delete(key));
    expect(results).to.deep.equal(Array(100).fill(true));
    expect(map.size).to.equal(0);
  });
});
