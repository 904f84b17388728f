/** Which member is so far from the others that they decide sooner. */
import { expect } from 'chai';
import fc from 'fast-check';
import { Remoteness } from '../../../lib/cluster/leadership/remoteness.ts';

/** What the member thinks of itself that has these round trips to the nearest other one. */
function remoteAt(nearest: readonly (number | undefined)[], member: number): boolean {
  const remoteness = new Remoteness();
  const others = nearest.map((_, at) => at).filter((at) => at !== member);
  for (const other of others) remoteness.hear(other, nearest[other]);
  return remoteness.look(nearest[member], others);
}

const remote = (...nearest: readonly (number | undefined)[]): readonly number[] =>
  nearest.map((_, at) => at).filter((at) => remoteAt(nearest, at));

describe('a remote member', () => {
  it('is far from all others, which are near each other', () => {
    expect(remote(1, 1, 200)).to.deep.equal([2]);
    expect(remote(1, 200, 1, 1, 200), 'two of them').to.deep.equal([1, 4]);
  });

  it('is none where members live in pairs, or each far from every other', () => {
    expect(remote(1, 1, 1, 1), 'two sites of two').to.deep.equal([]);
    expect(remote(60, 60, 100), 'three sites').to.deep.equal([]);
    expect(remote(200, 200), 'a ring of two').to.deep.equal([]);
  });

  it('is none by the word of one member, which may stand still since all became slow', () => {
    expect(remote(1, 200, 200)).to.deep.equal([]);
  });

  it('is none as long as a member says nothing of its distance, as earlier versions do', () => {
    expect(remote(1, undefined, 200)).to.deep.equal([]);
    expect(remote(1, 1, undefined)).to.deep.equal([]);
  });

  it('is none within 50 ms, whatever the others say', () => {
    const ms = fc.nat({ max: 50 });
    fc.assert(
      fc.property(fc.array(ms, { minLength: 1, maxLength: 8 }), (nearest) => {
        expect(remote(...nearest)).to.deep.equal([]);
      }),
      { seed: 1 },
    );
  });

  it('stays one until it is half as far', () => {
    const remoteness = new Remoteness();
    remoteness.hear(1, 1);
    remoteness.hear(2, 1);
    const seen = [45, 55, 45, 26, 25, 45].map((ms) => remoteness.look(ms, [1, 2]));
    expect(seen).to.deep.equal([false, true, true, true, false, false]);
  });
});
