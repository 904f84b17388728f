import { expect } from 'chai';
import fc from 'fast-check';
import { CodecError } from '../../../lib/base/byte-reader.ts';
import { ByteWriter } from '../../../lib/base/byte-writer.ts';
import { StoreError } from '../../../lib/base/errors.ts';
import { decodeRecord, encodeRecord } from '../../../lib/model/causal/record-codec.ts';
import { slotCount } from '../../../lib/model/ring/slots.ts';
import type { KeyMessageHeader } from '../../../lib/replication/coordinator/common/heads.ts';
import {
  decodeHint,
  decodeReplicate,
  decodeReplicateAll,
  decodeReplicateResponse,
  encodeHint,
  encodeReplicate,
  encodeReplicateResponse,
  writeReplicateRequest,
} from '../../../lib/replication/coordinator/common/replicate-messages.ts';
import {
  decodeReadRequest,
  decodeReadResponse,
  encodeReadRequest,
  encodeReadResponse,
  recordDigest,
} from '../../../lib/replication/coordinator/reads/read-messages.ts';
import { decodeFlush } from '../../../lib/replication/coordinator/ring-flush.ts';
import {
  decodeForward,
  decodeUpdateResult,
  encodeForward,
  encodeUpdateResult,
  type ForwardedWrite,
  withLayoutVersion,
} from '../../../lib/replication/coordinator/writes/forward-messages.ts';
import { dataKey } from '../../../lib/storage/engine/keys.ts';
import { KeyLocator, parseRecordKey } from '../../../lib/storage/records/place.ts';
import { anyRecord, anyStamp, anyVector } from '../../model/causal/arbitraries.ts';

const locator = new KeyLocator(Buffer.alloc(32, 7));
const anyBytes = fc.uint8Array({ maxLength: 40 }).map((bytes) => Buffer.from(bytes));
const anyPlace = fc.tuple(fc.nat(15), anyBytes).map(([db, key]) => locator.locate(db, key));
const anyLayout = fc.integer({ min: 1, max: 2 ** 31 });
const anyHead = fc.record({
  recordKey: anyPlace,
  layout: anyLayout,
  flushStamp: anyStamp,
});
const anyExpiry = fc.integer({ min: 0, max: 2 ** 45 });

function headText({ recordKey: place, layout, flushStamp }: KeyMessageHeader) {
  return [place.storageKey.toString('hex'), layout, flushStamp];
}

describe('peer messages', () => {
  it('round-trip a record with its key, layout version and flush timestamp', () => {
    fc.assert(
      fc.property(anyHead, fc.nat(3), anyRecord, (head, flags, record) => {
        const got = decodeReplicate(encodeReplicate(head, flags, record));
        expect(headText(got)).to.deep.equal(headText(head));
        const sent = decodeRecord(got.bytes);
        expect([got.flags, sent]).to.deep.equal([flags, record]);
        const target = Buffer.alloc(20, 3);
        const hint = decodeHint(encodeHint(head, target, record));
        expect([hint.target, hint.record]).to.deep.equal([target, record]);
        expect(headText(hint)).to.deep.equal(headText(head));
        expect(decodeReplicateResponse(encodeReplicateResponse(record))).to.deep.equal(record);
        expect(decodeReplicateResponse(encodeReplicateResponse(undefined))).to.equal(undefined);
      }),
    );
  });

  it('decode a batched write to the same request as a single write', () => {
    const anyWrite = fc.record({ head: anyHead, flags: fc.nat(3), record: anyRecord });
    fc.assert(
      fc.property(fc.array(anyWrite, { maxLength: 5 }), (writes) => {
        const body = new ByteWriter(16);
        for (const { head, flags, record } of writes) {
          writeReplicateRequest(body, head, flags, encodeRecord(record));
        }
        const alone = writes.map(({ head, flags, record }) => encodeReplicate(head, flags, record));
        expect(decodeReplicateAll(body.finish())).to.deep.equal(alone.map(decodeReplicate));
      }),
    );
  });

  it('round-trip read requests and every type of read response', () => {
    fc.assert(
      fc.property(anyHead, anyBytes, anyRecord, (head, version, record) => {
        const got = decodeReadRequest(encodeReadRequest(head, 'compare', version));
        expect([got.mode, got.version]).to.deep.equal(['compare', version]);
        expect(headText(got)).to.deep.equal(headText(head));
        const answers = [
          { kind: 'nothing' },
          { kind: 'same' },
          { kind: 'version', version },
          { kind: 'large', version, recordBytes: 123_456_789 },
          { kind: 'record', record },
        ] as const;
        for (const answer of answers) {
          expect(decodeReadResponse(encodeReadResponse(answer))).to.deep.equal(answer);
        }
      }),
    );
  });

  it('round-trip forwarded writes and their results, also after the layout version is replaced', () => {
    const anyForwarded: fc.Arbitrary<ForwardedWrite> = fc.oneof(
      fc.record({
        op: fc.constant('update' as const),
        update: fc.record({ kind: fc.constant('append' as const), bytes: anyBytes }),
        context: fc.option(anyVector, { nil: undefined }),
      }),
      fc
        .tuple(anyVector, anyExpiry, fc.option(anyBytes, { nil: undefined }))
        .map(([context, expireAtMs, value]) => ({
          op: 'put' as const,
          request: {
            context,
            value,
            expireAtMs: value === undefined ? 0 : expireAtMs,
            w: 2,
          },
        })),
    );
    fc.assert(
      fc.property(anyHead, anyLayout, anyForwarded, (head, layout, what) => {
        const options = { timeoutMs: 450, w: 2, r: 3 };
        const got = decodeForward(encodeForward(head, options, what));
        expect([got.options, got.write]).to.deep.equal([options, what]);
        expect(headText(got)).to.deep.equal(headText(head));
        const later = decodeForward(withLayoutVersion(encodeForward(head, options, what), layout));
        expect([later.options, later.write]).to.deep.equal([options, what]);
        expect(headText(later)).to.deep.equal(headText({ ...head, layout }));
      }),
    );
    const anyVisible = fc.option(fc.record({ expireAtMs: anyExpiry, bytes: anyBytes }), {
      nil: undefined,
    });
    fc.assert(
      fc.property(fc.boolean(), anyVisible, anyVisible, anyVector, (applied, before, after, vv) => {
        const result = { applied, before, after, vv };
        expect(decodeUpdateResult(encodeUpdateResult(result))).to.deep.equal(result);
      }),
    );
  });

  it('fail only with CodecError or StoreError on random input', () => {
    const decoders = [
      decodeReplicate,
      decodeHint,
      decodeReadRequest,
      decodeReadResponse,
      decodeForward,
      decodeUpdateResult,
    ];
    const garbage = fc.uint8Array({ maxLength: 200 }).map((bytes) => Buffer.from(bytes));
    fc.assert(
      fc.property(garbage, fc.constantFrom(...decoders), (bytes, decode) => {
        try {
          decode(bytes);
        } catch (error) {
          expect(
            error instanceof CodecError || error instanceof StoreError,
            String(error),
          ).to.equal(true);
        }
      }),
      { numRuns: 2000 },
    );
  });

  it('are rejected if the slot of their key is out of range', () => {
    const storageKey = dataKey({ slot: slotCount, hash32: 1, db: 0 }, Buffer.from('key'));
    const head = { recordKey: parseRecordKey(storageKey), layout: 1, flushStamp: 0 };
    const body = encodeReadRequest(head, 'record', Buffer.alloc(0));
    expect(() => decodeReadRequest(body)).to.throw(CodecError, 'invalid slot');
  });

  it('do not allocate memory for a flush that declares more databases than it contains', () => {
    const body = Buffer.from('00000000000001ffffffff7f', 'hex');
    expect(() => decodeFlush(body)).to.throw(CodecError, 'truncated');
  });

  it('use record digests that are equal exactly when the record states are equal', () => {
    const hash = (bytes: Buffer): Buffer => Buffer.from(`hashed ${bytes.toString('hex')}`);
    fc.assert(
      fc.property(anyRecord, anyRecord, (a, b) => {
        const states = [a, b].map(({ vv, siblings }) =>
          JSON.stringify([vv, siblings.map(({ dot }) => dot)]),
        );
        expect(recordDigest(a, hash).equals(recordDigest(b, hash))).to.equal(
          states[0] === states[1],
        );
      }),
    );
  });
});
