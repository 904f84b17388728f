import { expect } from 'chai';
import * as fc from 'fast-check';
import { maxU48 } from '../../../lib/base/bytes.ts';
import {
  overwriteTimestamp,
  peekExpiry,
  peekMaxTimestamp,
} from '../../../lib/model/causal/overwrite.ts';
import {
  mergeRecords,
  plainSibling,
  putSibling,
  type Record,
} from '../../../lib/model/causal/record.ts';
import { decodeRecord, recordBytes, writeRecord } from '../../../lib/model/causal/record-codec.ts';
import { supersedes } from '../../../lib/storage/records/incoming.ts';
import { siblingForDot, smallRecord } from './arbitraries.ts';

function encode(record: Record, offset = 0): Buffer {
  const bytes = Buffer.alloc(offset + recordBytes(record));
  writeRecord(bytes, offset, record);
  return bytes;
}

/** Returns the record produced by a plain write that supersedes `seen`. */
function overwrite(seen: Record, actor: number, expireAtMs = 0): Record {
  const timestamp = Math.max(0, ...seen.vv.map((dot) => dot.timestamp)) + 1;
  const bytes = Buffer.from('value');
  return putSibling(seen, seen.vv, plainSibling({ actor, timestamp }, bytes, expireAtMs));
}

describe('overwrite fast path', () => {
  it('accepts every plain write that supersedes the stored record', async () => {
    await fc.assert(
      fc.property(
        smallRecord(),
        fc.nat(4),
        fc.nat(9),
        fc.nat(1),
        (stored, actor, offset, expiry) => {
          const next = overwrite(stored, actor, expiry * maxU48);
          const timestamp = overwriteTimestamp(encode(next), encode(stored, offset), offset);
          expect(timestamp).to.equal(next.siblings[0]?.order);
          expect(overwriteTimestamp(encode(next), undefined, 0)).to.equal(timestamp);
          expect(peekExpiry(encode(next))).to.equal(expiry * maxU48);
          expect(peekMaxTimestamp(encode(next))).to.equal(
            Math.max(...next.vv.map((dot) => dot.timestamp)),
          );
        },
      ),
    );
  });

  it('falls back to decoding when the stored sibling count needs more than one byte', () => {
    const dots = Array.from({ length: 200 }, (_, at) => ({ actor: 1, timestamp: at + 1 }));
    const siblings = dots.map((dot) => siblingForDot(dot));
    const stored: Record = { vv: [{ actor: 1, timestamp: 200 }], siblings };
    expect(overwriteTimestamp(encode(overwrite(stored, 1)), encode(stored), 0)).to.equal(0);
  });

  it('accepts randomly mutated input only if it is valid and supersedes the stored record', async () => {
    let found = 0;
    const change = fc.tuple(fc.nat(), fc.oneof(fc.nat(3), fc.nat(255)));
    const changes = fc.array(change, { maxLength: 2 });
    await fc.assert(
      fc.property(
        smallRecord(),
        smallRecord(),
        fc.nat(9),
        changes,
        (stored, seen, actor, edits) => {
          const written = overwrite(mergeRecords(stored, seen), actor, (actor % 2) * maxU48);
          const bytes = encode(actor > 4 ? seen : written);
          for (const [at, value] of edits) bytes[at % bytes.length] = value;
          const timestamp = overwriteTimestamp(bytes, encode(stored), 0);
          if (timestamp === 0) return;
          found += 1;
          const incoming = decodeRecord(bytes);
          expect(supersedes(incoming, stored.vv)).to.equal(true);
          expect(incoming.siblings).to.have.length(1);
          const expireAtMs = peekExpiry(bytes);
          expect(incoming.siblings[0]).to.include({ order: timestamp, kind: 1, expireAtMs });
        },
      ),
      { numRuns: 5000 },
    );
    expect(found).to.be.above(100);
  });
});
