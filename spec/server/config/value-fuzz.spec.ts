import { expect } from 'chai';
import * as fc from 'fast-check';
import { hostAddress, hostname, locale, percentiles } from '../../../lib/server/config/values.ts';

const fragment = fc.constantFrom(...'0159.e+-_@, \n', 'en', 'US', 'UTF-8', '1e-7');
const word = fc.oneof(
  fc.string(),
  fc.array(fragment, { maxLength: 5 }).map((parts) => parts.join('')),
);

describe('directive value parsers', () => {
  for (const [name, kind] of Object.entries({ hostAddress, hostname, locale, percentiles })) {
    it(`${name} rejects its input or returns a canonical single line`, async () => {
      const property = fc.property(fc.array(word, { maxLength: 2 }), (words) => {
        const value = kind.parse(words);
        if (value !== undefined)
          expect(kind.parse([value]))
            .to.equal(value)
            .and.not.contain('\n');
      });
      await fc.assert(property, { numRuns: 2000 });
    });
  }
});
