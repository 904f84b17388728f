import { expect } from 'chai';
import fc from 'fast-check';
import { CodecError } from '../../../lib/base/byte-reader.ts';
import { ByteWriter } from '../../../lib/base/byte-writer.ts';
import { StoreError } from '../../../lib/base/errors.ts';
import { decodeRecord, encodeRecord } from '../../../lib/model/causal/record-codec.ts';
import { slotCount } from '../../../lib/model/ring/slots.ts';
import type { KeyMessageHeader } from '../../../lib/replication/coordinator/common/message-header.ts';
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
import { KeyLocator, parseRecordKey } from '../../../lib/storage/records/record-key.ts';
import { anyRecord, anyTimestamp, anyVector } from '../../model/causal/arbitraries.ts';

const locator = new KeyLocator(Buffer.alloc(32, 7));
const anyBytes = fc.uint8Array({ maxLength: 40 }).map((bytes) => Buffer.from(bytes));
const anyRecordKey = fc.tuple(fc.nat(15), anyBytes).map(([db, key]) => locator.locate(db, key));
const anyLayout = fc.integer({ min: 1, max: 2 ** 31 });
const anyHeader = fc.record({
  recordKey: anyRecordKey,
  layout: anyLayout,
  flushTimestamp: anyTimestamp,
});
const anyExpiry = fc.integer({ min: 0, max: 2 ** 45 });

function headerFields({ recordKey, layout, flushTimestamp }: KeyMessageHeader) {
  return [recordKey.storageKey.toString('hex'), layout, flushTimestamp];
}

describe('peer messages', () => {
  it('round-trip a record with its key, layout version and flush timestamp', () => {
    fc.assert(
      fc.property(anyHeader, fc.nat(3), anyRecord, (header, flags, record) => {
        const decoded = decodeReplicate(encodeReplicate(header, flags, record));
        expect(headerFields(decoded)).to.deep.equal(headerFields(header));
        const sent = decodeRecord(decoded.bytes);
        expect([decoded.flags, sent]).to.deep.equal([flags, record]);
        const target = Buffer.alloc(20, 3);
        const hint = decodeHint(encodeHint(header, target, record));
        expect([hint.target, hint.record]).to.deep.equal([target, record]);
        expect(headerFields(hint)).to.deep.equal(headerFields(header));
        expect(decodeReplicateResponse(encodeReplicateResponse(record))).to.deep.equal(record);
        expect(decodeReplicateResponse(encodeReplicateResponse(undefined))).to.equal(undefined);
      }),
    );
  });

  it('decode a batched write to the same request as a single write', () => {
    const anyWrite = fc.record({ header: anyHeader, flags: fc.nat(3), record: anyRecord });
    fc.assert(
      fc.property(fc.array(anyWrite, { maxLength: 5 }), (writes) => {
        const body = new ByteWriter(16);
        for (const { header, flags, record } of writes) {
          writeReplicateRequest(body, header, flags, encodeRecord(record));
        }
        const singles = writes.map(({ header, flags, record }) =>
          encodeReplicate(header, flags, record),
        );
        expect(decodeReplicateAll(body.finish())).to.deep.equal(singles.map(decodeReplicate));
      }),
    );
  });

  it('round-trip read requests and every type of read response', () => {
    fc.assert(
      fc.property(anyHeader, anyBytes, anyRecord, (header, version, record) => {
        const decoded = decodeReadRequest(encodeReadRequest(header, 'compare', version));
        expect([decoded.mode, decoded.version]).to.deep.equal(['compare', version]);
        expect(headerFields(decoded)).to.deep.equal(headerFields(header));
        const responses = [
          { kind: 'nothing' },
          { kind: 'same' },
          { kind: 'version', version },
          { kind: 'large', version, recordBytes: 123_456_789 },
          { kind: 'record', record },
        ] as const;
        for (const response of responses) {
          expect(decodeReadResponse(encodeReadResponse(response))).to.deep.equal(response);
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
      fc.property(anyHeader, anyLayout, anyForwarded, (header, layout, write) => {
        const options = { timeoutMs: 450, w: 2, r: 3 };
        const decoded = decodeForward(encodeForward(header, options, write));
        expect([decoded.options, decoded.write]).to.deep.equal([options, write]);
        expect(headerFields(decoded)).to.deep.equal(headerFields(header));
        const later = decodeForward(
          withLayoutVersion(encodeForward(header, options, write), layout),
        );
        expect([later.options, later.write]).to.deep.equal([options, write]);
        expect(headerFields(later)).to.deep.equal(headerFields({ ...header, layout }));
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
    const header = { recordKey: parseRecordKey(storageKey), layout: 1, flushTimestamp: 0 };
    const body = encodeReadRequest(header, 'record', Buffer.alloc(0));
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
