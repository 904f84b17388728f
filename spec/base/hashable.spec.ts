import { expect } from 'chai';
import * as fc from 'fast-check';
import { maxHashedChars, toHashableString } from '../../lib/base/hashable.ts';

describe('hashable Map keys', () => {
  const ending = fc.string({ unit: fc.constantFrom('a', '\0', '\xff'), maxLength: 3 });
  const text = fc
    .tuple(fc.constantFrom(0, maxHashedChars - 1, 3 * maxHashedChars), ending)
    .map(([length, end]) => 'a'.repeat(length) + end);

  it('returns a unique key per string that is short enough for V8 to hash', async () => {
    await fc.assert(
      fc.property(text, text, (a, b) => {
        expect(toHashableString(a) === toHashableString(b)).to.equal(a === b);
        expect(toHashableString(a).length).to.be.at.most(maxHashedChars);
      }),
      { numRuns: 500, seed: 1 },
    );
  });

  it('does not confuse a long string with a client key that spells its digest', () => {
    const digest = toHashableString('a'.repeat(maxHashedChars + 1));
    for (const encoding of ['latin1', 'utf8'] as const) {
      expect(toHashableString(Buffer.from(digest, encoding).toString('latin1'))).to.not.equal(
        digest,
      );
    }
  });
});
