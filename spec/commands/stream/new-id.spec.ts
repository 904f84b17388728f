import { expect } from 'chai';
import fc from 'fast-check';
import { parseXaddId, type StreamIdInputs } from '../../../lib/commands/stream/new-id.ts';
import {
  createStreamId,
  formatStreamId,
  splitStreamId,
} from '../../../lib/commands/stream/stream-id.ts';

const small = fc.integer({ min: 0, max: 5 });
const source: fc.Arbitrary<Omit<StreamIdInputs, 'ownerIndex'>> = fc.record({
  last: fc
    .tuple(small, small)
    .map(([ms, sequence]) => createStreamId(BigInt(ms), BigInt(sequence))),
  nowMs: small,
});
const choose = (text: string, given: StreamIdInputs): string =>
  parseXaddId(Buffer.from(text))(given);

describe('XADD ID generation', () => {
  it('generates an increasing ID from the current time, or from the last ID if that is ahead', () => {
    fc.assert(
      fc.property(source, small, (given, place) => {
        const id = choose('*', { ...given, ownerIndex: place });
        expect(id > given.last).to.equal(true);
        const { ms } = splitStreamId(given.last);
        expect(splitStreamId(id).ms).to.equal(ms > given.nowMs ? ms : BigInt(given.nowMs));
      }),
    );
  });

  it('keeps the requested millisecond for ms-*, and yields no valid ID if it precedes the last ID', () => {
    fc.assert(
      fc.property(source, small, small, (given, ms, place) => {
        const id = choose(`${ms}-*`, { ...given, ownerIndex: place });
        expect(splitStreamId(id).ms).to.equal(BigInt(ms));
        expect(id > given.last).to.equal(BigInt(ms) >= splitStreamId(given.last).ms);
      }),
    );
  });

  it('generates distinct IDs on owners that append concurrently after the same entry', () => {
    fc.assert(
      fc.property(source, fc.array(small, { maxLength: 20 }), (given, clock) => {
        const made = [0, 1, 2].flatMap((place) => {
          let { last } = given;
          return clock.map((nowMs) => {
            last = choose('*', { last, nowMs, ownerIndex: place });
            return last;
          });
        });
        expect(new Set(made).size).to.equal(made.length);
      }),
    );
  });

  it('starts the sequence number at 0 in each millisecond, as Redis does', () => {
    expect(
      formatStreamId(choose('*', { last: createStreamId(4n, 7n), nowMs: 5, ownerIndex: 0 })),
    ).to.equal('5-0');
    expect(
      formatStreamId(choose('*', { last: createStreamId(5n, 7n), nowMs: 5, ownerIndex: 0 })),
    ).to.equal('5-8');
    expect(
      formatStreamId(choose('0-*', { last: createStreamId(0n, 0n), nowMs: 5, ownerIndex: 0 })),
    ).to.equal('0-1');
  });
});
