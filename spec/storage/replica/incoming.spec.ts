import { expect } from 'chai';
import fc from 'fast-check';
import { merge } from '../../../lib/model/causal/record.ts';
import { supersedes } from '../../../lib/storage/records/incoming.ts';
import { closeRecord } from '../../model/causal/arbitraries.ts';

describe('a record that has written over a copy', () => {
  it('gets nothing from it, so that the copy may go', () => {
    fc.assert(
      fc.property(closeRecord(), closeRecord(), (held, copy) => {
        fc.pre(supersedes(held, copy.vv));
        expect(merge(held, copy)).to.equal(held);
      }),
      { numRuns: 500 },
    );
  });
});
