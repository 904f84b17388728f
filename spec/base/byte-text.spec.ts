import { expect } from 'chai';
import fc from 'fast-check';
import { bytesOf, isPlain, textOf } from '../../lib/base/byte-text.ts';

describe('lossless UTF-8 conversion', () => {
  it('round-trips arbitrary bytes', () => {
    const mixed = fc
      .array(fc.oneof(fc.uint8Array({ maxLength: 4 }), fc.string({ unit: 'binary' })))
      .map((parts) => Buffer.concat(parts.map((part) => Buffer.from(part as string))));
    const property = fc.property(mixed, (bytes) => {
      expect(bytesOf(textOf(bytes)).equals(bytes)).to.equal(true);
    });
    fc.assert(property, { seed: 7, numRuns: 2000 });
  });

  it('decodes valid UTF-8 normally', () => {
    const property = fc.property(fc.string({ unit: 'binary' }), (text) => {
      expect(textOf(Buffer.from(text))).to.equal(text);
      expect(isPlain(text)).to.equal(true);
    });
    fc.assert(property, { seed: 7, numRuns: 500 });
    expect(isPlain(textOf(Buffer.from('café', 'latin1')))).to.equal(false);
    expect(textOf(Buffer.from('ca\xe9 é', 'latin1'))).to.match(/^ca/);
  });
});
