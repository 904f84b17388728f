/** Property tests for merging and encoding member entries. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { CodecError } from '../../../lib/base/byte-reader.ts';
import {
  decodeMemberEntry,
  encodeMemberEntry,
  gossipStates,
  type MemberEntry,
  mergeEntries,
  supersedes,
} from '../../../lib/cluster/gossip/member-entry.ts';

const id = '0123456789abcdef0123456789abcdef01234567';
const text = fc.string({ unit: 'grapheme', maxLength: 8 });
const port = fc.nat(65_535);

/** Small value ranges make partially equal entries likely. */
const entries: fc.Arbitrary<MemberEntry> = fc.record({
  id: fc.constant(id),
  incarnation: fc.constantFrom(1, 2, 2 ** 20, 2 ** 52),
  state: fc.constantFrom(...gossipStates),
  info: fc.record({
    name: fc.constantFrom('a', 'b'),
    host: text,
    port,
    peerPort: port,
    zone: fc.constantFrom('', 'x'),
    weight: fc.constantFrom(1, 7),
  }),
  nonce: fc.constantFrom(1, 2, 2 ** 48 - 1),
  cloneNonces: fc
    .uniqueArray(fc.nat(30), { maxLength: 12 })
    .map((nonces) => nonces.sort((a, b) => a - b)),
});

function entry(state: MemberEntry['state'], incarnation: number): MemberEntry {
  const info = { name: 'n', host: 'h', port: 1, peerPort: 2, zone: '', weight: 1 };
  return { id, incarnation, state, info, nonce: 5, cloneNonces: [] };
}

describe('member entries', () => {
  it('merges commutatively, associatively and idempotently', async () => {
    await fc.assert(
      fc.property(entries, entries, entries, (a, b, c) => {
        expect(mergeEntries(a, b)).to.deep.equal(mergeEntries(b, a));
        expect(mergeEntries(mergeEntries(a, b), c)).to.deep.equal(
          mergeEntries(a, mergeEntries(b, c)),
        );
        expect(mergeEntries(a, a)).to.equal(a);
        const merged = mergeEntries(a, b);
        expect(mergeEntries(merged, a)).to.equal(merged);
        expect(mergeEntries(merged, b)).to.equal(merged);
      }),
      { numRuns: 2000 },
    );
  });

  it('produces a merged entry that neither input supersedes', async () => {
    await fc.assert(
      fc.property(entries, entries, (a, b) => {
        const merged = mergeEntries(a, b);
        expect(supersedes(a, merged)).to.equal(false);
        expect(supersedes(b, merged)).to.equal(false);
        expect(supersedes(a, b) && supersedes(b, a)).to.equal(false);
      }),
    );
  });

  const beats: readonly (readonly [
    MemberEntry['state'],
    readonly MemberEntry['state'][],
    boolean,
  ])[] = [
    ['alive', ['alive', 'suspect', 'down', 'left'], false],
    ['suspect', ['alive'], true],
    ['suspect', ['suspect', 'down', 'left'], false],
    ['down', ['alive', 'suspect'], true],
    ['down', ['down', 'left'], false],
    ['left', ['alive', 'suspect', 'down'], true],
  ];
  for (const [state, others, atEqual] of beats) {
    it(`lets ${state} supersede ${others.join(', ')} ${atEqual ? 'at the same' : 'only at a higher'} incarnation`, () => {
      for (const other of others) {
        expect(supersedes(entry(state, 7), entry(other, 7)), other).to.equal(atEqual);
        expect(supersedes(entry(state, 8), entry(other, 7)), other).to.equal(true);
        expect(supersedes(entry(state, 6), entry(other, 7)), other).to.equal(false);
      }
    });
  }

  it('accumulates clone nonces within an incarnation and resets them at a higher one', () => {
    const [a, b] = [
      { ...entry('alive', 3), cloneNonces: [1, 5] },
      { ...entry('alive', 3), cloneNonces: [2, 5] },
    ];
    expect(mergeEntries(a, b).cloneNonces).to.deep.equal([1, 2, 5]);
    expect(mergeEntries(a, entry('alive', 4)).cloneNonces).to.deep.equal([]);
  });

  it('round-trips an entry through its encoding', async () => {
    await fc.assert(
      fc.property(entries, (a) => {
        expect(decodeMemberEntry(encodeMemberEntry(a))).to.deep.equal(a);
      }),
    );
    expect(encodeMemberEntry(entry('alive', 2 ** 40)).length).to.be.below(100);
  });

  it('throws only CodecError for truncated or corrupt input', async () => {
    const bytes = encodeMemberEntry({ ...entry('alive', 9), cloneNonces: [3, 4] });
    for (let at = 0; at < bytes.length; at += 1) {
      expect(() => decodeMemberEntry(bytes.subarray(0, at))).to.throw(CodecError);
    }
    await fc.assert(
      fc.property(fc.nat(bytes.length - 1), fc.nat(255), (at, value) => {
        const damaged = Buffer.from(bytes);
        damaged[at] = value;
        try {
          decodeMemberEntry(damaged);
        } catch (error) {
          expect(error).to.be.instanceOf(CodecError);
        }
      }),
    );
  });
});
