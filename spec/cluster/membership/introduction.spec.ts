/** Tests the codecs for introductions, ring offers and join requests, including malformed input. */

import { expect } from 'chai';
import * as fc from 'fast-check';
import { CodecError } from '../../../lib/base/byte-reader.ts';
import {
  IdentityError,
  nodeIdBytes,
  ringDirectives,
  ringKeyBytes,
} from '../../../lib/cluster/membership/identity.ts';
import {
  decodeIntroduction,
  decodeJoinRequest,
  decodeRingOffer,
  encodeIntroduction,
  encodeJoinRequest,
  encodeRingOffer,
  type JoinRequest,
} from '../../../lib/cluster/membership/introduction.ts';
import type { RingMembership } from '../../../lib/cluster/membership/ring-rows.ts';
import { createInitialLayout } from '../../../lib/model/ring/claim.ts';
import { anyRingConfig } from '../../model/ring/arbitraries.ts';

const text = fc.string({ unit: 'grapheme', maxLength: 20 });
const port = fc.nat(65_535);
const memberInfos = fc.record({
  name: text,
  host: text,
  port,
  peerPort: port,
  zone: text,
  weight: fc.integer({ min: 1, max: 1000 }),
});
const ring = fc.record({
  tag: fc.uint8Array({ minLength: 8, maxLength: 8 }).map((bytes) => Buffer.from(bytes)),
  listsYou: fc.boolean(),
  removedYou: fc.boolean(),
});
const introductions = fc.record({
  info: memberInfos,
  bootstrap: fc.boolean(),
  ring: fc.option(ring, { nil: undefined }),
  expectedMember: text,
  yourHost: text,
});
const joins: fc.Arbitrary<JoinRequest> = fc.record({
  id: fc.uint8Array({ minLength: nodeIdBytes, maxLength: nodeIdBytes }).map(hexOf),
  info: memberInfos,
  settings: fc.record({
    clusterName: text,
    partitions: fc.nat(16_384),
    databases: fc.nat(65_535),
    n: fc.nat(9),
    colocatedPrefixes: fc.constant(''),
  }),
  given: fc.subarray(ringDirectives.filter((name) => name !== 'colocated-prefixes')),
  replace: text,
});

const offers: fc.Arbitrary<RingMembership> = fc
  .tuple(anyRingConfig(fc.integer({ min: 1, max: 9 })), memberInfos)
  .map(([{ candidates, partitions, n }, sample]) => {
    const layout = createInitialLayout(candidates, partitions, n);
    return {
      identity: {
        clusterName: 'carts',
        partitions,
        databases: 16,
        colocatedPrefixes: '',
        n,
        nodeId: Buffer.alloc(nodeIdBytes, 1),
        ringKey: Buffer.alloc(ringKeyBytes, 2),
      },
      ring: {
        layouts: [layout],
        reading: layout.version,
        pending: [],
        members: layout.members.map((id) => ({ id, ...sample })),
      },
    };
  });

function hexOf(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString('hex');
}

/** True for the error types that a decoder is allowed to throw. */
function isDecodingError(error: unknown): boolean {
  return error instanceof CodecError || error instanceof IdentityError;
}

function expectTruncationRejected(decode: (bytes: Buffer) => unknown, bytes: Buffer): void {
  for (let length = 0; length < bytes.length; length += 1) {
    try {
      decode(bytes.subarray(0, length));
    } catch (error) {
      expect(isDecodingError(error), String(error)).to.equal(true);
      continue;
    }
    throw new Error(`accepted a message truncated to ${length} of ${bytes.length} bytes`);
  }
}

describe('introduction encoding', () => {
  it('round-trips an introduction', async () => {
    await fc.assert(
      fc.property(introductions, (sample) => {
        expect(decodeIntroduction(encodeIntroduction(sample))).to.deep.equal(sample);
      }),
    );
  });

  it('rejects a truncated introduction', async () => {
    const [sample] = await fc.sample(introductions, { numRuns: 1, seed: 3 });
    if (sample !== undefined)
      expectTruncationRejected(decodeIntroduction, encodeIntroduction(sample));
  });

  it('rejects an out-of-range port or weight', () => {
    const valid = { name: '', host: '', port: 1, peerPort: 1, zone: '', weight: 1 };
    for (const wrong of [{ port: 65_536 }, { peerPort: 65_536 }, { weight: 0 }]) {
      const invalidInfo = { ...valid, ...wrong };
      const sample = {
        info: invalidInfo,
        bootstrap: false,
        ring: undefined,
        expectedMember: '',
        yourHost: '',
      };
      expect(() => decodeIntroduction(encodeIntroduction(sample))).to.throw(CodecError);
    }
  });
});

describe('ring offer encoding', () => {
  it('round-trips a ring offer', async () => {
    await fc.assert(
      fc.property(offers, (offer) => {
        expect(decodeRingOffer(encodeRingOffer(offer))).to.deep.equal(offer);
      }),
    );
  });

  it('rejects a truncated ring offer', async () => {
    const [offer] = await fc.sample(offers, { numRuns: 1, seed: 5 });
    if (offer !== undefined) expectTruncationRejected(decodeRingOffer, encodeRingOffer(offer));
  });

  it('throws only decoding errors when any byte is corrupted', async () => {
    const [offer] = await fc.sample(offers, { numRuns: 1, seed: 8 });
    if (offer === undefined) throw new Error('no sample');
    const bytes = encodeRingOffer(offer);
    await fc.assert(
      fc.property(fc.nat(bytes.length - 1), fc.nat(255), (at, byte) => {
        const changed = Buffer.from(bytes);
        changed[at] = byte;
        try {
          decodeRingOffer(changed);
        } catch (error) {
          expect(isDecodingError(error), String(error)).to.equal(true);
        }
      }),
      { numRuns: 500 },
    );
  });
});

describe('join request encoding', () => {
  it('round-trips a join request', async () => {
    await fc.assert(
      fc.property(joins, (request) => {
        expect(decodeJoinRequest(encodeJoinRequest(request))).to.deep.equal(request);
      }),
    );
  });

  it('rejects a truncated join request or an unknown format', async () => {
    const [request] = await fc.sample(joins, { numRuns: 1, seed: 4 });
    if (request === undefined) throw new Error('no sample');
    const bytes = encodeJoinRequest(request);
    expectTruncationRejected(decodeJoinRequest, bytes);
    bytes[0] = 9;
    expect(() => decodeJoinRequest(bytes)).to.throw(CodecError, 'format 9');
  });
});
