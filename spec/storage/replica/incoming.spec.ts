import { expect } from 'chai';
import * as fc from 'fast-check';
import { mergeRecords } from '../../../lib/model/causal/record.ts';
import { supersedes } from '../../../lib/storage/records/incoming.ts';
import { smallRecord } from '../../model/causal/arbitraries.ts';

describe('supersedes', () => {
  it('leaves a record unchanged when merging a copy that it supersedes', async () => {
    await fc.assert(
      fc.property(smallRecord(), smallRecord(), (held, copy) => {
        fc.pre(supersedes(held, copy.vv));
        expect(mergeRecords(held, copy)).to.equal(held);
      }),
      { numRuns: 500 },
    );
  });
});
