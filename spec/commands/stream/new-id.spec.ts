import { expect } from 'chai';
import fc from 'fast-check';
import { type IdSource, readNewId } from '../../../lib/commands/stream/new-id.ts';
import { idOf, partsOf, shownId } from '../../../lib/commands/stream/stream-id.ts';

const small = fc.integer({ min: 0, max: 5 });
const source: fc.Arbitrary<Omit<IdSource, 'place'>> = fc.record({
  last: fc.tuple(small, small).map(([ms, sequence]) => idOf(BigInt(ms), BigInt(sequence))),
  nowMs: small,
});
const choose = (text: string, given: IdSource): string => readNewId(Buffer.from(text))(given);

describe('XADD ID generation', () => {
  it('generates an increasing ID from the current time, or from the last ID if that is ahead', () => {
    fc.assert(
      fc.property(source, small, (given, place) => {
        const id = choose('*', { ...given, place });
        expect(id > given.last).to.equal(true);
        const { ms } = partsOf(given.last);
        expect(partsOf(id).ms).to.equal(ms > given.nowMs ? ms : BigInt(given.nowMs));
      }),
    );
  });

  it('keeps the requested millisecond for ms-*, and yields no valid ID if it precedes the last ID', () => {
    fc.assert(
      fc.property(source, small, small, (given, ms, place) => {
        const id = choose(`${ms}-*`, { ...given, place });
        expect(partsOf(id).ms).to.equal(BigInt(ms));
        expect(id > given.last).to.equal(BigInt(ms) >= partsOf(given.last).ms);
      }),
    );
  });

  it('generates distinct IDs on owners that append concurrently after the same entry', () => {
    fc.assert(
      fc.property(source, fc.array(small, { maxLength: 20 }), (given, clock) => {
        const made = [0, 1, 2].flatMap((place) => {
          let { last } = given;
          return clock.map((nowMs) => {
            last = choose('*', { last, nowMs, place });
            return last;
          });
        });
        expect(new Set(made).size).to.equal(made.length);
      }),
    );
  });

  it('starts the sequence number at 0 in each millisecond, as Redis does', () => {
    expect(shownId(choose('*', { last: idOf(4n, 7n), nowMs: 5, place: 0 }))).to.equal('5-0');
    expect(shownId(choose('*', { last: idOf(5n, 7n), nowMs: 5, place: 0 }))).to.equal('5-8');
    expect(shownId(choose('0-*', { last: idOf(0n, 0n), nowMs: 5, place: 0 }))).to.equal('0-1');
  });
});
