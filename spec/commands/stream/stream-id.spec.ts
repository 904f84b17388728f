import { expect } from 'chai';
import fc from 'fast-check';
import {
  highestId,
  idAfter,
  idBefore,
  idOf,
  lowestId,
  parseId,
  partsOf,
  shownId,
} from '../../../lib/commands/stream/stream-id.ts';

const u64 = fc.oneof(
  fc.bigInt({ min: 0n, max: 2n ** 64n - 1n }),
  fc.constantFrom(0n, 1n, 2n ** 64n - 2n, 2n ** 64n - 1n),
);
const parts = fc.record({ ms: u64, sequence: u64 });
const numberOf = ({ ms, sequence }: { ms: bigint; sequence: bigint }): bigint =>
  ms * 2n ** 64n + sequence;

describe('stream IDs', () => {
  it('round-trips an ID through formatting and parsing', () => {
    fc.assert(
      fc.property(parts, ({ ms, sequence }) => {
        const id = idOf(ms, sequence);
        expect(partsOf(id)).to.deep.equal({ ms, sequence });
        expect(shownId(id)).to.equal(`${ms}-${sequence}`);
        expect(parseId(Buffer.from(shownId(id)))).to.equal(id);
        expect(parseId(Buffer.from(String(ms)), sequence)).to.equal(id);
      }),
    );
  });

  it('orders encoded IDs numerically when they are compared as strings', () => {
    fc.assert(
      fc.property(parts, parts, (a, b) => {
        expect(idOf(a.ms, a.sequence) < idOf(b.ms, b.sequence)).to.equal(numberOf(a) < numberOf(b));
      }),
    );
  });

  it('computes the next and previous ID, including at the 64-bit boundaries', () => {
    fc.assert(
      fc.property(parts, (given) => {
        const id = idOf(given.ms, given.sequence);
        const next = idAfter(id);
        expect(next === undefined).to.equal(id === highestId);
        if (next === undefined) return;
        expect(numberOf(partsOf(next))).to.equal(numberOf(given) + 1n);
        expect(idBefore(next)).to.equal(id);
      }),
    );
    expect(idBefore(lowestId)).to.equal(undefined);
  });

  it('rejects an ID that does not consist of unsigned 64-bit integers', () => {
    for (const text of ['', '-', '+', '-1', '1-', '1-2-3', 'x', '1.5', '18446744073709551616']) {
      expect(parseId(Buffer.from(text)), text).to.equal(undefined);
    }
  });
});
