import { expect } from 'chai';
import * as fc from 'fast-check';
import {
  formatDecimal,
  formatDouble,
  formatFixed,
  parseDouble,
} from '../../lib/base/double-text.ts';

describe('double formatting and parsing', () => {
  it('round-trips every double', async () => {
    await fc.assert(
      fc.property(fc.double({ noNaN: true }), (value) => {
        expect(Object.is(parseDouble(formatDouble(value)), value), formatDouble(value)).to.equal(
          true,
        );
      }),
    );
  });

  // The expected strings come from glibc's printf.
  const texts: readonly (readonly [number, string])[] = [
    [0.1, '0.10000000000000001'],
    [-0, '-0'],
    [1e-200, '9.9999999999999998e-201'],
    [1.5e200, '1.5e+200'],
    [1e16, '10000000000000000'],
    [1e17, '1e+17'],
    [0.0001, '0.0001'],
    [0.00001, '1.0000000000000001e-05'],
    [5e-324, '4.9406564584124654e-324'],
    [1e11 + 1 / 64, '100000000000.01562'],
    [1e11 + 3 / 64, '100000000000.04688'],
    [Number.NEGATIVE_INFINITY, '-inf'],
  ];
  for (const [value, text] of texts) {
    it(`formats ${text} like C's printf`, () => {
      expect(formatDouble(value)).to.equal(text);
    });
  }

  it('never uses an exponent in decimal format', () => {
    const texts = [13.361389338970184, 1e-9, 1e22, -0.5, 3, Infinity].map(formatDecimal);
    expect(texts).to.deep.equal([
      ...['13.36138933897018433', '0.000000001', '10000000000000000000000', '-0.5', '3', 'inf'],
    ]);
    expect(formatFixed(Number.NEGATIVE_INFINITY, 6)).to.equal('-inf');
  });

  it('parses every strtod format and rejects partial matches', () => {
    const read = ['0x1p-2', '-.5', '1.', '+1e2', 'INFINITY', '-inf'].map(parseDouble);
    expect(read).to.deep.equal([0.25, -0.5, 1, 100, Infinity, -Infinity]);
    for (const text of ['', ' 1', '1 ', '0x', '1e', '.', 'infinit', '1,5']) {
      expect(parseDouble(text), text).to.equal(undefined);
    }
  });
});
