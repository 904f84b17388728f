import { expect } from 'chai';
import fc from 'fast-check';
import {
  emptyVersionVector,
  joinVectors,
  makeVersionVector,
} from '../../../lib/model/causal/version-vector.ts';
import { Collection } from '../../../lib/storage/replica/collections/collection.ts';

describe('Collection', () => {
  it('has seen the join of all writes that were not rolled back', () => {
    const dot = fc.record({ actor: fc.nat(3), timestamp: fc.integer({ min: 1, max: 20 }) });
    const step = fc.tuple(fc.array(dot, { maxLength: 3 }).map(makeVersionVector), fc.boolean());
    const property = fc.property(fc.array(step), (steps) => {
      const collection = new Collection(0);
      let expected = emptyVersionVector;
      for (const [vv, rollsBack] of steps) {
        const { state } = collection;
        collection.markSeen(vv);
        if (rollsBack) collection.restore(state);
        else expected = joinVectors(expected, vv);
        expect(collection.seen).to.deep.equal(expected);
      }
    });
    fc.assert(property);
  });
});
