import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { overwriteTimestamp, peekExpiry } from '../../../lib/model/causal/overwrite.ts';
import { decodeRecord, encodeRecord } from '../../../lib/model/causal/record-codec.ts';
import { root } from '../../support/root.ts';
import { sampleCounterRecords } from './samples.ts';

const fixture = join(root, 'spec', 'fixtures', 'counter-records-v2.json');
const stored = (JSON.parse(readFileSync(fixture, 'utf8')) as string[]).map((hex) =>
  Buffer.from(hex, 'hex'),
);

describe('record format 2', () => {
  it('reads and writes the stored fixtures', () => {
    expect(stored.map((bytes) => decodeRecord(bytes))).to.deep.equal(sampleCounterRecords);
    expect(sampleCounterRecords.map(encodeRecord)).to.deep.equal(stored);
  });

  it('takes the fast path only if the record is valid and has that order and expiry', () => {
    for (const original of stored) {
      expect(overwriteTimestamp(original, undefined, 0)).to.equal(1);
      for (const at of original.keys()) {
        expect(overwriteTimestamp(original.subarray(0, at), undefined, 0)).to.equal(0);
        for (const byte of [0, 1, 2, 9, 65, 128, 255]) {
          const bytes = Buffer.from(original).fill(byte, at, at + 1);
          const order = overwriteTimestamp(bytes, undefined, 0);
          if (order !== 0)
            expect(decodeRecord(bytes).siblings[0]).to.include({
              order,
              expireAtMs: peekExpiry(bytes),
            });
        }
      }
    }
  });
});
