import { expect } from 'chai';
import * as fc from 'fast-check';
import { decodeScore, encodeScore } from '../../../lib/model/collections/scores.ts';

const score = fc.double({ noNaN: true });

describe('sorted set score encoding', () => {
  it('sorts encoded scores in numeric order', async () => {
    await fc.assert(
      fc.property(score, score, (a, b) => {
        expect(encodeScore(a) < encodeScore(b)).to.equal(a < b);
        expect(encodeScore(a) === encodeScore(b)).to.equal(a === b);
      }),
    );
  });

  it('round-trips scores and normalizes -0 to 0', async () => {
    await fc.assert(
      fc.property(score, (value) => {
        expect(Object.is(decodeScore(encodeScore(value)), value + 0)).to.equal(true);
      }),
    );
  });

  it('produces the exact bytes of the storage format', () => {
    const stored = [-Infinity, -1, 0, 1, 1.5, Infinity].map((value) =>
      Buffer.from(encodeScore(value), 'latin1').toString('hex'),
    );
    expect(stored).to.deep.equal([
      '000fffffffffffff',
      '400fffffffffffff',
      '8000000000000000',
      'bff0000000000000',
      'bff8000000000000',
      'fff0000000000000',
    ]);
  });
});
