import { expect } from 'chai';
import * as fc from 'fast-check';
import { CodecError } from '../../../lib/base/byte-reader.ts';
import {
  emptyRecord,
  mergeRecords,
  type Record,
  siblingKind,
} from '../../../lib/model/causal/record.ts';
import {
  decodeRecord,
  encodeCausalState,
  newWinnerView,
  peekWinner,
  recordBytes,
  writeRecord,
} from '../../../lib/model/causal/record-codec.ts';
import { winningSibling } from '../../../lib/model/causal/visibility.ts';
import { anyRecord, smallRecord } from './arbitraries.ts';

function encode(record: Record, before = 0, after = 0): Buffer {
  const bytes = Buffer.alloc(before + recordBytes(record) + after, 0xaa);
  expect(writeRecord(bytes, before, record)).to.equal(bytes.length - after);
  return bytes;
}

function decode(bytes: Buffer): Record {
  return decodeRecord(bytes);
}

/**
 * A record with one actor and one sibling: `0101 01 | actor timestamp | index timestamp flags
 * length bytes`.
 */
const plain: Record = {
  vv: [{ actor: 0x0a0b0c0d0e0f, timestamp: 0x01020304050607 }],
  siblings: [
    {
      dot: { actor: 0x0a0b0c0d0e0f, timestamp: 0x01020304050607 },
      order: 0x01020304050607,
      kind: siblingKind.value,
      expireAtMs: 0,
      bytes: Buffer.from('hi'),
    },
  ],
};
const plainHex = '010101' + '0a0b0c0d0e0f01020304050607' + '0001020304050607' + '0102' + '6869';

describe('record codec', () => {
  it('produces the exact byte layout of format version 1', () => {
    expect(encode(plain).toString('hex')).to.equal(plainHex);
    expect(encode(emptyRecord).toString('hex')).to.equal('010000');
    const full = {
      vv: plain.vv,
      siblings: plain.siblings.map((s) => ({ ...s, order: 7, kind: 2 as const, expireAtMs: 9 })),
    };
    const flagged = `00${'01020304050607'}c2${'00000000000007'}${'00000000000009'}026869`;
    expect(encode(full).toString('hex')).to.equal(plainHex.slice(0, 32) + flagged);
  });

  it('round-trips any record at any offset', async () => {
    await fc.assert(
      fc.property(anyRecord, fc.nat({ max: 9 }), fc.nat({ max: 9 }), (record, before, after) => {
        const bytes = encode(record, before, after);
        expect(decodeRecord(bytes, before, bytes.length - after)).to.deep.equal(record);
      }),
      { numRuns: 300 },
    );
  });

  it('encodes two records identically if and only if they are equal', async () => {
    await fc.assert(
      fc.property(smallRecord(), smallRecord(), smallRecord(), (a, b, c) => {
        const [left, right] = [
          mergeRecords(mergeRecords(a, b), c),
          mergeRecords(c, mergeRecords(b, a)),
        ];
        expect(encode(left).equals(encode(right))).to.equal(true);
        const same = mergeRecords(a, b) === a && mergeRecords(b, a) === b;
        expect(encode(a).equals(encode(b))).to.equal(same);
      }),
    );
  });

  it('returns values as views into the input buffer', () => {
    const bytes = encode(plain);
    const value = decode(bytes).siblings[0]?.bytes;
    bytes.fill('!', bytes.length - 2);
    expect(value?.toString()).to.equal('!!');
  });

  it('finds the winning sibling without decoding the record', async () => {
    const view = newWinnerView();
    await fc.assert(
      fc.property(fc.oneof(anyRecord, smallRecord()), fc.nat({ max: 9 }), (record, before) => {
        const bytes = encode(record, before, 3);
        expect(peekWinner(bytes, before, view)).to.equal(view);
        const best = winningSibling(record.siblings);
        expect(view.siblings).to.equal(record.siblings.length);
        if (best === undefined) return;
        expect({ actor: view.dotActor, timestamp: view.dotTimestamp }).to.deep.equal(best.dot);
        expect(view).to.include({
          order: best.order,
          kind: best.kind,
          expireAtMs: best.expireAtMs,
        });
        expect(bytes.subarray(view.valueStart, view.valueEnd).equals(best.bytes)).to.equal(true);
      }),
      { numRuns: 300 },
    );
  });

  it('rejects an unknown record format and reports its number', () => {
    const bytes = Buffer.from(`04${plainHex.slice(2)}`, 'hex');
    const text = 'record format 4 is not supported by this version';
    expect(() => decode(bytes)).to.throw(CodecError, text);
    expect(() => peekWinner(bytes, 0, newWinnerView())).to.throw(CodecError, text);
  });

  it('rejects parseable but non-canonical encodings', () => {
    const vvOf = (...actors: string[]) =>
      actors.map((a) => `00000000000${a}00000000000005`).join('');
    const sibling = (index: string, timestamp: string) => `${index}0000000000000${timestamp}0100`;
    const invalid: [string, string][] = [
      [`010200${vvOf('2', '1')}`, 'out of order'],
      [`010200${vvOf('1', '1')}`, 'out of order'],
      [`010100${'000000000001'}${'00000000000000'}`, 'invalid dot'],
      [`010100${'000000000001'}${'20000000000000'}`, 'out-of-range'],
      [`010102${vvOf('1')}${sibling('00', '5')}${sibling('00', '4')}`, 'out of order'],
      [`010102${vvOf('1')}${sibling('00', '5')}${sibling('00', '5')}`, 'out of order'],
      [`010101${vvOf('1')}${sibling('00', '6')}`, 'not covered'],
      [`010101${vvOf('1')}${sibling('01', '5')}`, 'actor that is not in the version vector'],
      [`01810000${vvOf('1')}`, 'canonical'],
      [`010101${vvOf('1')}00${'00000000000005'}41${'00000000000005'}00`, 'canonical'],
      [`010101${vvOf('1')}00${'00000000000005'}81${'00000000000000'}00`, 'canonical'],
      [`010101${vvOf('1')}00${'00000000000005'}81${'ff000000000000'}00`, 'out-of-range'],
      [`010101${vvOf('1')}00${'00000000000005'}81${'01000000000000'}00`, 'invalid expiry'],
      [`010101${vvOf('1')}00${'00000000000005'}0900`, 'sibling kind 9 is not supported'],
      [`${plainHex}00`, 'trailing bytes'],
      ['01ffffffffff7f', 'out-of-range'],
    ];
    for (const [hex, text] of invalid) {
      expect(() => decode(Buffer.from(hex, 'hex')), hex).to.throw(CodecError, text);
    }
  });

  it('rejects any truncated record', async () => {
    await fc.assert(
      fc.property(anyRecord, fc.nat(), (record, cut) => {
        const bytes = encode(record);
        expect(() => decode(bytes.subarray(0, cut % bytes.length))).to.throw(CodecError);
      }),
    );
  });

  it('either decodes arbitrary bytes as a canonical record or throws a CodecError', async () => {
    const change = fc.tuple(fc.nat(), fc.nat({ max: 255 }));
    const mutated = fc
      .tuple(anyRecord, fc.array(change, { minLength: 1, maxLength: 4 }))
      .map(([record, changes]) => {
        const bytes = encode(record);
        for (const [at, value] of changes) bytes[at % bytes.length] = value;
        return bytes;
      });
    const noise = fc.uint8Array({ maxLength: 80 }).map((bytes) => Buffer.from([1, ...bytes]));
    await fc.assert(
      fc.property(fc.oneof(mutated, noise), (bytes) => {
        let record: Record;
        try {
          record = decode(bytes);
        } catch (error) {
          expect(error).to.be.instanceOf(CodecError);
          return;
        }
        expect(encode(record).equals(bytes)).to.equal(true);
      }),
      { numRuns: 2000 },
    );
  });

  it('rejects declared counts and lengths that exceed the input', () => {
    for (const hex of ['01ffffffff0f00', '0100ffffffff0f', '01ffffffff7fffffffff7f']) {
      expect(() => decode(Buffer.from(hex, 'hex'))).to.throw(CodecError, 'truncated');
    }
    const long = plainHex.replace('01026869', '01ffffffff0f6869');
    expect(() => decode(Buffer.from(long, 'hex'))).to.throw(CodecError, 'truncated');
  });

  it('derives the causal state from the version vector and sibling dots, ignoring values', async () => {
    await fc.assert(
      fc.property(smallRecord(), smallRecord(), (a, b) => {
        const same = mergeRecords(a, b) === a && mergeRecords(b, a) === b;
        expect(encodeCausalState(a).equals(encodeCausalState(b))).to.equal(same);
        const masked = {
          vv: a.vv,
          siblings: a.siblings.map((sibling) => ({
            ...sibling,
            expireAtMs: 5,
            bytes: Buffer.of(1),
          })),
        };
        expect(encodeCausalState(masked)).to.deep.equal(encodeCausalState(a));
      }),
    );
  });
});
