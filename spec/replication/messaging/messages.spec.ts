import { expect } from 'chai';
import * as fc from 'fast-check';
import { CodecError } from '../../../lib/base/byte-reader.ts';
import { StoreError } from '../../../lib/base/errors.ts';
import { decodeRecord } from '../../../lib/model/causal/record-codec.ts';
import { slotCount } from '../../../lib/model/ring/slots.ts';
import type { KeyMessageHeader } from '../../../lib/replication/messaging/message-header.ts';
import {
  decodeHint,
  decodeReplicate,
  decodeReplicateResponse,
  encodeHint,
  encodeReplicate,
  encodeReplicateResponse,
} from '../../../lib/replication/messaging/replicate-messages.ts';
import {
  decodeReadRequest,
  decodeReadResponse,
  encodeReadRequest,
  encodeReadResponse,
  recordDigest,
} from '../../../lib/replication/reads/read-messages.ts';
import { decodeFlush } from '../../../lib/replication/replicator/ring-flush.ts';
import { dataKey } from '../../../lib/storage/engine/keys.ts';
import { KeyLocator, parseRecordKey } from '../../../lib/storage/records/record-key.ts';
import { anyRecord, anyTimestamp } from '../../model/causal/arbitraries.ts';

const locator = new KeyLocator(Buffer.alloc(32, 7));
const anyBytes = fc.uint8Array({ maxLength: 40 }).map((bytes) => Buffer.from(bytes));
const anyRecordKey = fc.tuple(fc.nat(15), anyBytes).map(([db, key]) => locator.locate(db, key));
const anyLayout = fc.integer({ min: 1, max: 2 ** 31 });
const anyHeader = fc.record({
  recordKey: anyRecordKey,
  layout: anyLayout,
  flushTimestamp: anyTimestamp,
});

function headerFields({ recordKey, layout, flushTimestamp }: KeyMessageHeader) {
  return [recordKey.storageKey.toString('hex'), layout, flushTimestamp];
}

describe('peer messages', () => {
  it('round-trip a record with its key, layout version and flush timestamp', async () => {
    await fc.assert(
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

  it('round-trip read requests and every type of read response', async () => {
    await fc.assert(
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

  it('fail only with CodecError or StoreError on random input', async () => {
    const decoders = [decodeReplicate, decodeHint, decodeReadRequest, decodeReadResponse];
    const garbage = fc.uint8Array({ maxLength: 200 }).map((bytes) => Buffer.from(bytes));
    await fc.assert(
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

  it('use record digests that are equal exactly when the record states are equal', async () => {
    const hash = (bytes: Buffer): Buffer => Buffer.from(`hashed ${bytes.toString('hex')}`);
    await fc.assert(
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
