import { expect } from 'chai';
import * as fc from 'fast-check';
import { parseXaddId, type StreamIdInputs } from '../../../lib/commands/stream/id-generator.ts';
import {
  createStreamId,
  formatStreamId,
  splitStreamId,
} from '../../../lib/commands/stream/stream-id.ts';

type Inputs = Pick<StreamIdInputs, 'last' | 'nowMs' | 'writer'>;

const small = fc.integer({ min: 0, max: 5 });
const source: fc.Arbitrary<Omit<Inputs, 'writer'>> = fc.record({
  last: fc
    .tuple(small, fc.nat(14), small)
    .map(([ms, block, at]) => createStreamId(BigInt(ms), BigInt(block * 2 ** 40 + at))),
  nowMs: small,
});
const generate = (text: string, inputs: Inputs): string =>
  parseXaddId(Buffer.from(text))({ ...inputs, writers: 6, offset: 0 });

describe('XADD ID generation', () => {
  it('generates an increasing ID from the current time, or from the last ID if that is ahead', async () => {
    await fc.assert(
      fc.property(source, small, (inputs, writer) => {
        const id = generate('*', { ...inputs, writer });
        expect(id > inputs.last).to.equal(true);
        const { ms } = splitStreamId(inputs.last);
        expect(splitStreamId(id).ms).to.equal(ms > inputs.nowMs ? ms : BigInt(inputs.nowMs));
      }),
    );
  });

  it('keeps the requested millisecond for ms-*, and yields no valid ID if it precedes the last ID', async () => {
    await fc.assert(
      fc.property(source, small, small, (inputs, ms, writer) => {
        const id = generate(`${ms}-*`, { ...inputs, writer });
        expect(splitStreamId(id).ms).to.equal(BigInt(ms));
        expect(id > inputs.last).to.equal(BigInt(ms) >= splitStreamId(inputs.last).ms);
      }),
    );
  });

  it('generates distinct IDs on members that append concurrently after the same entry', async () => {
    await fc.assert(
      fc.property(source, fc.array(small, { maxLength: 20 }), (inputs, clock) => {
        const generated = [0, 1, 2, 3, 4, 5].flatMap((writer) => {
          let { last } = inputs;
          return clock.map((nowMs) => {
            last = generate('*', { last, nowMs, writer });
            return last;
          });
        });
        expect(new Set(generated).size).to.equal(generated.length);
      }),
    );
  });

  it('starts the sequence number at 0 in each millisecond, as Redis does', () => {
    expect(
      formatStreamId(generate('*', { last: createStreamId(4n, 7n), nowMs: 5, writer: 0 })),
    ).to.equal('5-0');
    expect(
      formatStreamId(generate('*', { last: createStreamId(5n, 7n), nowMs: 5, writer: 0 })),
    ).to.equal('5-8');
    expect(
      formatStreamId(generate('0-*', { last: createStreamId(0n, 0n), nowMs: 5, writer: 0 })),
    ).to.equal('0-1');
  });
});
