import { expect } from 'chai';
import { getRingSizeWarning } from '../../../lib/server/node/ring-size-warnings.ts';

describe('ring size warnings', () => {
  it('warns when one failure would break the quorum', () => {
    const copies = { n: 3, r: 2, w: 2 };
    expect(getRingSizeWarning(1, { n: 1, r: 1, w: 1 })).to.equal(undefined);
    expect(getRingSizeWarning(2, { n: 2, r: 2, w: 2 })).to.match(/fail if either member is down/);
    expect(getRingSizeWarning(2, { n: 2, r: 1, w: 1 })).to.equal(undefined);
    expect(getRingSizeWarning(3, copies)).to.equal(undefined);
    expect(getRingSizeWarning(4, copies)).to.equal(undefined);
    expect(getRingSizeWarning(5, { n: 5, r: 3, w: 3 })).to.equal(undefined);
  });
});
