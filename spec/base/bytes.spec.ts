import { expect } from 'chai';
import * as fc from 'fast-check';
import { allocPooled, copyInto, mapKey } from '../../lib/base/bytes.ts';
import { RedisError } from '../../lib/base/errors.ts';

describe('bytes', () => {
  it('throws a client error when a map key exceeds the maximum string length', () => {
    // The buffer is never touched, so it uses no physical memory.
    expect(() => mapKey(Buffer.alloc(2 ** 29))).to.throw(RedisError, /512 MB at most/);
  });

  it('never returns overlapping pooled buffers', async () => {
    const length = fc.oneof(fc.nat(64), fc.nat(10_000));
    await fc.assert(
      fc.property(fc.array(length, { maxLength: 300 }), (lengths) => {
        const pieces = lengths.map((bytes, index) => allocPooled(bytes).fill(index));
        pieces.forEach((piece, index) => {
          expect(piece.length).to.equal(lengths[index]);
          expect(piece.every((byte) => byte === index % 256)).to.equal(true);
        });
      }),
      { numRuns: 50 },
    );
  });

  it('copies both short and long buffers correctly', async () => {
    const source = fc.uint8Array({ maxLength: 60 });
    await fc.assert(
      fc.property(source, fc.nat(20), (bytes, at) => {
        const target = Buffer.alloc(100);
        const expected = Buffer.alloc(100);
        copyInto(target, at, Buffer.from(bytes));
        expected.set(bytes, at);
        expect(target.equals(expected)).to.equal(true);
      }),
    );
  });
});
