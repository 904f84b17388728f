import { expect } from 'chai';
import * as fc from 'fast-check';
import { bitAt, countBits, findBit } from '../../../lib/commands/string/bit-ranges.ts';
import { viewOfBytes } from '../../../lib/model/strings/segments.ts';

function bitsOf(bytes: Buffer): string {
  return [...bytes].map((byte) => byte.toString(2).padStart(8, '0')).join('');
}

describe('bit ranges', () => {
  // Favour 0x00 and 0xff to exercise the fast path that skips whole bytes.
  const byte = fc.oneof(fc.constantFrom(0x00, 0xff), fc.nat(255));
  const bytes = fc.array(byte, { minLength: 1, maxLength: 6 }).map((list) => Buffer.from(list));
  const range = bytes.chain((value) =>
    fc.tuple(fc.constant(value), fc.nat(value.length * 8 - 1), fc.nat(value.length * 8 - 1)),
  );

  it('reads, counts and finds bits like a reference implementation on a string of digits', async () => {
    await fc.assert(
      fc.property(range, ([value, first, last]) => {
        const text = bitsOf(value);
        const part = text.slice(first, Math.max(first, last + 1));
        expect(bitAt(viewOfBytes(value), first)).to.equal(Number(text[first]));
        expect(countBits(viewOfBytes(value), first, last)).to.equal(
          part.replaceAll('0', '').length,
        );
        for (const bit of [0, 1] as const) {
          const at = part.indexOf(String(bit));
          expect(findBit(viewOfBytes(value), bit, first, last)).to.equal(at < 0 ? -1 : first + at);
        }
      }),
      { numRuns: 2000 },
    );
  });

  it('reads bits past the end of the buffer as zero', () => {
    expect(bitAt(viewOfBytes(Buffer.from([0xff])), 8)).to.equal(0);
    expect(bitAt(viewOfBytes(Buffer.from([0xff])), 2 ** 40)).to.equal(0);
  });
});
