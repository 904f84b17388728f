import { expect } from 'chai';
import fc from 'fast-check';
import { scoreOfValue, valueOfScore } from '../../../lib/model/collections/scores.ts';

const score = fc.double({ noNaN: true });

describe('scores as values', () => {
  it('have the order of the scores', () => {
    fc.assert(
      fc.property(score, score, (a, b) => {
        expect(valueOfScore(a) < valueOfScore(b)).to.equal(a < b);
        expect(valueOfScore(a) === valueOfScore(b)).to.equal(a === b);
      }),
    );
  });

  it('are read back as they were, -0 as 0', () => {
    fc.assert(
      fc.property(score, (value) => {
        expect(Object.is(scoreOfValue(valueOfScore(value)), value + 0)).to.equal(true);
      }),
    );
  });

  it('keep their bytes, which are stored', () => {
    const stored = [-Infinity, -1, 0, 1, 1.5, Infinity].map((value) =>
      Buffer.from(valueOfScore(value), 'latin1').toString('hex'),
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
