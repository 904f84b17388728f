import { expect } from 'chai';
import * as fc from 'fast-check';
import { timestampFromMs } from '../../../lib/model/causal/hybrid-clock.ts';
import {
  compareVersions,
  coversDot,
  type Dot,
  describeVersions,
  joinVectors,
  makeVersionVector,
  type VersionVector,
  withDot,
} from '../../../lib/model/causal/version-vector.ts';
import { anyDot, anyVector, smallVector } from './arbitraries.ts';

/** Expands a small version vector into the set of all dots that it covers. */
function history(vv: VersionVector): Set<string> {
  const dots = new Set<string>();
  for (const { actor, timestamp } of vv) {
    for (let s = 1; s <= timestamp; s += 1) dots.add(`${actor}/${s}`);
  }
  return dots;
}

const isSubset = (a: Set<string>, b: Set<string>) => [...a].every((dot) => b.has(dot));

describe('version vector', () => {
  it('joins two vectors into the union of their histories', async () => {
    await fc.assert(
      fc.property(smallVector, smallVector, (a, b) => {
        const union = new Set([...history(a), ...history(b)]);
        expect(history(joinVectors(a, b))).to.deep.equal(union);
      }),
    );
  });

  it('joins commutatively, associatively and idempotently', async () => {
    await fc.assert(
      fc.property(anyVector, anyVector, anyVector, (a, b, c) => {
        expect(joinVectors(a, b)).to.deep.equal(joinVectors(b, a));
        expect(joinVectors(a, joinVectors(b, c))).to.deep.equal(joinVectors(joinVectors(a, b), c));
        expect(joinVectors(a, [...a])).to.equal(a);
      }),
    );
  });

  it('returns the dominating vector from a join without allocating', async () => {
    await fc.assert(
      fc.property(smallVector, smallVector, (a, b) => {
        const both = joinVectors(a, b);
        expect(joinVectors(both, a)).to.equal(both);
        if (a.length > 0) expect(joinVectors(a, both)).to.deep.equal(both);
      }),
    );
  });

  it('orders vectors by inclusion of their causal histories', async () => {
    await fc.assert(
      fc.property(smallVector, smallVector, (a, b) => {
        const [inB, inA] = [isSubset(history(a), history(b)), isSubset(history(b), history(a))];
        const expected = inB ? (inA ? 'equal' : 'before') : inA ? 'after' : 'concurrent';
        expect(compareVersions(a, b)).to.equal(expected);
      }),
    );
  });

  it('covers exactly the dots of its history', async () => {
    const dot = fc.record({ actor: fc.nat({ max: 4 }), timestamp: fc.integer({ min: 1, max: 6 }) });
    await fc.assert(
      fc.property(smallVector, dot, (vv, { actor, timestamp }) => {
        expect(coversDot(vv, { actor, timestamp })).to.equal(
          history(vv).has(`${actor}/${timestamp}`),
        );
      }),
    );
  });

  it('builds the same sorted vector from dots in any order', async () => {
    await fc.assert(
      fc.property(fc.array(anyDot, { maxLength: 10 }), fc.nat(), (dots, at) => {
        const vv = makeVersionVector(dots);
        const rotated = [...dots.slice(at % 11), ...dots.slice(0, at % 11)].reverse();
        expect(makeVersionVector(rotated)).to.deep.equal(vv);
        for (const dot of dots) expect(coversDot(vv, dot)).to.equal(true);
        vv.forEach((entry, index) => {
          const next = vv[index + 1];
          if (next !== undefined) expect(next.actor).to.be.above(entry.actor);
        });
      }),
    );
  });

  it('rejects dots with an invalid actor or timestamp', () => {
    const bad: Dot[] = [
      { actor: -1, timestamp: 1 },
      { actor: 2 ** 48, timestamp: 1 },
      { actor: 1.5, timestamp: 1 },
      { actor: 1, timestamp: 0 },
      { actor: 1, timestamp: 2 ** 53 },
      { actor: 1, timestamp: Number.NaN },
    ];
    for (const dot of bad) expect(() => makeVersionVector([dot])).to.throw('48-bit actor');
  });

  it('adds a dot only if it is newer than the entry for its actor', () => {
    const vv = makeVersionVector([
      { actor: 1, timestamp: 5 },
      { actor: 3, timestamp: 5 },
    ]);
    expect(withDot(vv, { actor: 2, timestamp: 1 }).map(({ actor }) => actor)).to.deep.equal([
      1, 2, 3,
    ]);
    expect(withDot(vv, { actor: 3, timestamp: 6 })[1]).to.deep.equal({ actor: 3, timestamp: 6 });
    expect(() => withDot(vv, { actor: 3, timestamp: 5 })).to.throw('above all');
  });

  it('formats each entry as an actor ID and a wall clock time', () => {
    const wallMs = Date.UTC(2026, 0, 1);
    const vv = [{ actor: 0xbeef, timestamp: timestampFromMs(wallMs) + 4095 }];
    expect(describeVersions(vv)).to.deep.equal([['00000000beef', wallMs]]);
  });
});
