/** Tests the detection of a member whose latency makes it a poor coordinator. */

import { expect } from 'chai';
import * as fc from 'fast-check';
import { RemoteNodeDetector } from '../../../lib/cluster/leadership/remoteness.ts';

/**
 * True if `member` considers itself remote, given every member's round-trip time to its nearest
 * peer.
 */
function remoteAt(nearest: readonly (number | undefined)[], member: number): boolean {
  const remoteness = new RemoteNodeDetector();
  const others = nearest.map((_, at) => at).filter((at) => at !== member);
  for (const other of others) remoteness.update(other, nearest[other]);
  return remoteness.check(nearest[member], others);
}

const remote = (...nearest: readonly (number | undefined)[]): readonly number[] =>
  nearest.map((_, at) => at).filter((at) => remoteAt(nearest, at));

describe('remote member detection', () => {
  it('flags a member that is far from peers that are close to each other', () => {
    expect(remote(1, 1, 200)).to.deep.equal([2]);
    expect(remote(1, 200, 1, 1, 200), 'two remote members').to.deep.equal([1, 4]);
  });

  it('flags no member if all are in close pairs or all are far apart', () => {
    expect(remote(1, 1, 1, 1), 'two sites of two').to.deep.equal([]);
    expect(remote(60, 60, 100), 'three sites').to.deep.equal([]);
    expect(remote(200, 200), 'a ring of two').to.deep.equal([]);
  });

  it('ignores a single low latency report, which may come from a stalled member', () => {
    expect(remote(1, 200, 200)).to.deep.equal([]);
  });

  it('flags no member while any member reports no latency', () => {
    expect(remote(1, undefined, 200)).to.deep.equal([]);
    expect(remote(1, 1, undefined)).to.deep.equal([]);
  });

  it('never flags a member that is within 50 ms of a peer', async () => {
    const ms = fc.nat({ max: 50 });
    await fc.assert(
      fc.property(fc.array(ms, { minLength: 1, maxLength: 8 }), (nearest) => {
        expect(remote(...nearest)).to.deep.equal([]);
      }),
      { seed: 1 },
    );
  });

  it('keeps a member flagged until its latency falls to half the threshold', () => {
    const remoteness = new RemoteNodeDetector();
    remoteness.update(1, 1);
    remoteness.update(2, 1);
    const seen = [45, 55, 45, 26, 25, 45].map((ms) => remoteness.check(ms, [1, 2]));
    expect(seen).to.deep.equal([false, true, true, true, false, false]);
  });
});
