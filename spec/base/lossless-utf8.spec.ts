import { expect } from 'chai';
import * as fc from 'fast-check';
import { decodeLossless, encodeLossless, isValidUtf8Text } from '../../lib/base/lossless-utf8.ts';

describe('lossless UTF-8 conversion', () => {
  it('round-trips arbitrary bytes', async () => {
    const mixed = fc
      .array(fc.oneof(fc.uint8Array({ maxLength: 4 }), fc.string({ unit: 'binary' })))
      .map((parts) => Buffer.concat(parts.map((part) => Buffer.from(part as string))));
    const property = fc.property(mixed, (bytes) => {
      expect(encodeLossless(decodeLossless(bytes)).equals(bytes)).to.equal(true);
    });
    await fc.assert(property, { seed: 7, numRuns: 2000 });
  });

  it('decodes valid UTF-8 normally', async () => {
    const property = fc.property(fc.string({ unit: 'binary' }), (text) => {
      expect(decodeLossless(Buffer.from(text))).to.equal(text);
      expect(isValidUtf8Text(text)).to.equal(true);
    });
    await fc.assert(property, { seed: 7, numRuns: 500 });
    expect(isValidUtf8Text(decodeLossless(Buffer.from('café', 'latin1')))).to.equal(false);
    expect(decodeLossless(Buffer.from('ca\xe9 é', 'latin1'))).to.match(/^ca/);
  });
});
