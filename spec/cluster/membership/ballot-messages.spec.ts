/** Tests the Paxos message codecs, including malformed input. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { CodecError } from '../../../lib/base/byte-reader.ts';
import {
  type BallotReply,
  type BallotRequest,
  type BallotState,
  decodeBallotReply,
  decodeBallotRequest,
  decodeBallotState,
  encodeBallotReply,
  encodeBallotRequest,
  encodeBallotState,
  type Proposal,
} from '../../../lib/cluster/membership/ballot-messages.ts';
import { createInitialLayout } from '../../../lib/model/ring/claim.ts';
import { anyRingConfig, memberId } from '../../model/ring/arbitraries.ts';
import { membersOf } from './voters.ts';

const versions = fc.integer({ min: 1, max: 2 ** 31 });
const ballots = fc.record({ round: fc.nat(), node: fc.nat(9).map(memberId) });
const ids = fc.uint8Array({ minLength: 8, maxLength: 8 }).map((bytes) => Buffer.from(bytes));

function proposals(version: number): fc.Arbitrary<Proposal> {
  return fc
    .tuple(anyRingConfig(fc.integer({ min: 1, max: 9 })), ids)
    .map(([{ candidates, partitions, n }, id]) => {
      const layout = { ...createInitialLayout(candidates, partitions, n), version };
      return { id, layout, members: membersOf(layout) };
    });
}

function votes(version: number) {
  return fc.record({ ballot: ballots, value: proposals(version) });
}

const requests: fc.Arbitrary<BallotRequest> = versions.chain((version) =>
  fc.oneof(
    fc.record({
      kind: fc.constant('prepare' as const),
      version: fc.constant(version),
      ballot: ballots,
    }),
    fc.record({
      kind: fc.constant('accept' as const),
      version: fc.constant(version),
      vote: votes(version),
    }),
    fc.record({
      kind: fc.constant('decided' as const),
      version: fc.constant(version),
      proposal: proposals(version),
    }),
  ),
);

const replies: fc.Arbitrary<BallotReply> = fc.oneof(
  fc.record({
    kind: fc.constant('yes' as const),
    accepted: fc.option(votes(7), { nil: undefined }),
  }),
  fc.record({ kind: fc.constant('no' as const), round: fc.nat() }),
  fc.constant({ kind: 'newer' } as const),
  fc.constant({ kind: 'older' } as const),
);

const states: fc.Arbitrary<BallotState> = fc.record({
  version: versions,
  promised: ballots,
  accepted: fc.option(votes(7), { nil: undefined }),
});

const codecs = [
  ['request', requests, encodeBallotRequest, decodeBallotRequest],
  ['reply', replies, encodeBallotReply, decodeBallotReply],
  ['acceptor state', states, encodeBallotState, decodeBallotState],
] as const;

for (const [name, arbitrary, encode, decode] of codecs) {
  describe(`Paxos ${name} encoding`, () => {
    // The codecs have different value types but must pass the same tests.
    const values = arbitrary as fc.Arbitrary<never>;
    const write = encode as (value: never) => Buffer;

    it('round-trips any value', async () => {
      await fc.assert(
        fc.property(values, (value) => {
          expect(decode(write(value))).to.deep.equal(value);
        }),
      );
    });

    it('returns a value that does not reference the input buffer', async () => {
      await fc.assert(
        fc.property(values, (value) => {
          const bytes = write(value);
          const decoded = decode(bytes);
          bytes.fill(0);
          expect(decoded).to.deep.equal(value);
        }),
      );
    });

    it('rejects truncated input and throws only CodecError for corrupt input', async () => {
      await fc.assert(
        fc.property(values, fc.nat(), fc.nat(255), (value, at, byte) => {
          const bytes = write(value);
          const index = at % bytes.length;
          expect(() => decode(bytes.subarray(0, index))).to.throw(CodecError);
          bytes[index] = byte;
          try {
            decode(bytes);
          } catch (error) {
            expect(error).to.be.instanceOf(CodecError);
          }
        }),
      );
    });
  });
}
