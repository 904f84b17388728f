import { expect } from 'chai';
import * as fc from 'fast-check';
import { computeCrc32c } from '../../../lib/base/crc32.ts';
import { crc32cOf } from '../../../lib/storage/engine/level/crc32c.ts';

describe('crc32cOf', () => {
  it('agrees with the portable implementation on short and long ranges', async () => {
    await fc.assert(
      fc.property(
        fc.uint8Array({ minLength: 16, maxLength: 2000, size: 'max' }),
        fc.nat(8),
        fc.nat(8),
        (array, start, cut) => {
          const bytes = Buffer.from(array);
          const end = bytes.length - cut;
          expect(crc32cOf(bytes, start, end)).to.equal(computeCrc32c(bytes, start, end, 0));
        },
      ),
    );
  });
});
