/** Tests encoding, validation and fingerprinting of ring layouts. */
import { createHash } from 'node:crypto';
import { expect } from 'chai';
import * as fc from 'fast-check';
import { CodecError } from '../../../lib/base/byte-reader.ts';
import { createInitialLayout } from '../../../lib/model/ring/claim.ts';
import {
  decodeLayout,
  encodeLayout,
  findLayoutProblem,
  type Layout,
  layoutFingerprint,
} from '../../../lib/model/ring/layout.ts';
import { anyRingConfig, identicalCandidates, memberId } from './arbitraries.ts';

const removedIds = fc.uniqueArray(fc.integer({ min: 100, max: 200 }).map(memberId), {
  maxLength: 3,
});

const layouts = fc
  .tuple(anyRingConfig(fc.integer({ min: 1, max: 10 })), removedIds)
  .map(([{ candidates, partitions, n }, removed]) => ({
    ...createInitialLayout(candidates, partitions, n),
    removed: removed.sort(),
  }));

describe('ring layout', () => {
  it('round-trips any layout through the codec', async () => {
    await fc.assert(
      fc.property(layouts, (layout) => {
        expect(decodeLayout(encodeLayout(layout))).to.deep.equal(layout);
      }),
    );
  });

  it('rejects a truncated layout, trailing bytes and an unknown format', () => {
    const bytes = encodeLayout(createInitialLayout(identicalCandidates(4), 8, 3));
    for (let length = 0; length < bytes.length; length += 1) {
      expect(() => decodeLayout(bytes.subarray(0, length)), `${length}`).to.throw(CodecError);
    }
    expect(() => decodeLayout(Buffer.concat([bytes, Buffer.of(0)]))).to.throw(CodecError);
    expect(() => decodeLayout(Buffer.concat([Buffer.of(1), bytes.subarray(1)]))).to.throw(
      CodecError,
      'format 1',
    );
  });

  it('either decodes a valid layout or throws a CodecError when any byte is changed', async () => {
    const valid = createInitialLayout(identicalCandidates(4), 8, 3);
    const zones = ['rack', '\u00e4', '', 'rack'];
    const bytes = encodeLayout({ ...valid, zones, removed: [memberId(9)] });
    await fc.assert(
      fc.property(fc.nat(bytes.length - 1), fc.nat(255), (at, byte) => {
        const changed = Buffer.from(bytes);
        changed[at] = byte;
        try {
          const layout = decodeLayout(changed);
          expect(encodeLayout(layout)).to.deep.equal(changed);
        } catch (error) {
          expect(error).to.be.instanceOf(CodecError);
        }
      }),
    );
  });

  it('describes the problem with an invalid layout', () => {
    const valid = createInitialLayout(identicalCandidates(4), 8, 3);
    const duplicateOwner = Uint16Array.from(valid.owners);
    duplicateOwner[1] = duplicateOwner[0] ?? 0;
    const unknownOwner = Uint16Array.from(valid.owners);
    unknownOwner[5] = 4;
    const [one = '', ...others] = valid.members;
    const cases: readonly [Partial<Layout>, RegExp][] = [
      [{ version: 0 }, /version 0/],
      [{ partitions: 12 }, /12 partitions/],
      [{ partitions: 32768 }, /32768 partitions/],
      [{ members: [] }, /0 members/],
      [{ members: ['x', ...others] }, /a member has an invalid node ID/],
      [{ members: [one, one, ...others.slice(1)] }, /a member is listed twice/],
      [{ members: [...others, one] }, /members are out of order/],
      [{ weights: [1, 1, 1] }, /3 weights for 4 members/],
      [{ weights: [1, 1, 0, 1] }, /weight 0/],
      [{ weights: [1, 1, 65_536, 1] }, /weight 65536/],
      [{ weights: [1, 1.5, 1, 1] }, /weight 1.5/],
      [{ zones: ['', ''] }, /2 zones for 4 members/],
      [{ zones: ['', '', '', '\u00e4'.repeat(128)] }, /zone name longer than 255 bytes/],
      [{ zones: ['', '', '', '\ud800'] }, /zone name that is not valid UTF-8/],
      [{ removed: [memberId(8), memberId(8)] }, /a member is listed twice/],
      [{ removed: ['0'.repeat(39)] }, /a removed member has an invalid node ID/],
      [{ removed: [one] }, /a removed member is still listed as a member/],
      [{ n: 0 }, /0 replicas/],
      [{ n: 5 }, /5 replicas with 4 members/],
      [{ owners: valid.owners.slice(1) }, /23 owners, expected 8 x 3/],
      [{ owners: unknownOwner }, /partition 1 is owned by a non-member/],
      [{ owners: duplicateOwner }, /partition 0 has a duplicate owner/],
    ];
    expect(findLayoutProblem(valid)).to.equal(undefined);
    for (const [change, expected] of cases) {
      expect(findLayoutProblem({ ...valid, ...change })).to.match(expected);
    }
  });
  it('changes the fingerprint when any field of the layout changes', () => {
    const sha256 = (bytes: Buffer): Buffer => createHash('sha256').update(bytes).digest();
    const valid = createInitialLayout(identicalCandidates(4), 8, 3);
    const others: readonly Partial<Layout>[] = [
      {},
      { version: 2 },
      { weights: [1, 1, 2, 1] },
      { zones: ['', '', 'a', ''] },
      { removed: [memberId(9)] },
      { owners: Uint16Array.from(valid.owners).reverse() },
    ];
    const fingerprints = others.map((change) => layoutFingerprint({ ...valid, ...change }, sha256));
    expect(fingerprints.map(({ length }) => length)).to.deep.equal(others.map(() => 8));
    expect(new Set(fingerprints.map((print) => print.toString('hex'))).size).to.equal(
      others.length,
    );
    const again = decodeLayout(encodeLayout(valid));
    expect(layoutFingerprint(again, sha256)).to.deep.equal(fingerprints[0]);
  });
});
