import { expect } from 'chai';
import * as fc from 'fast-check';
import {
  createStreamId,
  formatStreamId,
  maxStreamId,
  minStreamId,
  nextStreamId,
  previousStreamId,
  splitStreamId,
  tryParseStreamId,
} from '../../../lib/commands/stream/stream-id.ts';

const u64 = fc.oneof(
  fc.bigInt({ min: 0n, max: 2n ** 64n - 1n }),
  fc.constantFrom(0n, 1n, 2n ** 64n - 2n, 2n ** 64n - 1n),
);
const parts = fc.record({ ms: u64, sequence: u64 });
const numberOf = ({ ms, sequence }: { ms: bigint; sequence: bigint }): bigint =>
  ms * 2n ** 64n + sequence;

describe('stream IDs', () => {
  it('round-trips an ID through formatting and parsing', async () => {
    await fc.assert(
      fc.property(parts, ({ ms, sequence }) => {
        const id = createStreamId(ms, sequence);
        expect(splitStreamId(id)).to.deep.equal({ ms, sequence });
        expect(formatStreamId(id)).to.equal(`${ms}-${sequence}`);
        expect(tryParseStreamId(Buffer.from(formatStreamId(id)))).to.equal(id);
        expect(tryParseStreamId(Buffer.from(String(ms)), sequence)).to.equal(id);
      }),
    );
  });

  it('orders encoded IDs numerically when they are compared as strings', async () => {
    await fc.assert(
      fc.property(parts, parts, (a, b) => {
        expect(createStreamId(a.ms, a.sequence) < createStreamId(b.ms, b.sequence)).to.equal(
          numberOf(a) < numberOf(b),
        );
      }),
    );
  });

  it('computes the next and previous ID, including at the 64-bit boundaries', async () => {
    await fc.assert(
      fc.property(parts, (given) => {
        const id = createStreamId(given.ms, given.sequence);
        const next = nextStreamId(id);
        expect(next === undefined).to.equal(id === maxStreamId);
        if (next === undefined) return;
        expect(numberOf(splitStreamId(next))).to.equal(numberOf(given) + 1n);
        expect(previousStreamId(next)).to.equal(id);
      }),
    );
    expect(previousStreamId(minStreamId)).to.equal(undefined);
  });

  it('rejects an ID that does not consist of unsigned 64-bit integers', () => {
    for (const text of ['', '-', '+', '-1', '1-', '1-2-3', 'x', '1.5', '18446744073709551616']) {
      expect(tryParseStreamId(Buffer.from(text)), text).to.equal(undefined);
    }
  });
});
