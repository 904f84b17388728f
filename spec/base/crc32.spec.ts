import { crc32 } from 'node:zlib';
import { expect } from 'chai';
import * as fc from 'fast-check';
import { computeCrc32, computeCrc32c } from '../../lib/base/crc32.ts';

describe('crc32', () => {
  it('matches zlib for any input, range and seed', async () => {
    await fc.assert(
      fc.property(
        fc.uint8Array({ maxLength: 300 }),
        fc.nat(300),
        fc.nat(0xffffffff),
        (raw, cut, seed) => {
          const bytes = Buffer.from(raw);
          const start = Math.min(cut, Math.max(0, bytes.length - 1));
          if (bytes.length === 0) return;
          expect(computeCrc32(bytes, start, bytes.length, seed)).to.equal(
            crc32(bytes.subarray(start), seed),
          );
        },
      ),
    );
  });

  it('computes the CRC-32C check value in one call or incrementally', () => {
    const bytes = Buffer.from('123456789');
    expect(computeCrc32c(bytes, 0, 9, 0)).to.equal(0xe3069283);
    expect(computeCrc32c(bytes, 2, 9, computeCrc32c(bytes, 0, 2, 0))).to.equal(0xe3069283);
  });
});
