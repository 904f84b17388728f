import { crc32 } from 'node:zlib';
import { expect } from 'chai';
import * as fc from 'fast-check';
import {
  areTotalsZero,
  type BatchRow,
  decodeBatchRow,
  encodeBatchRow,
  subtractTotals,
} from '../../../lib/storage/engine/batch-row.ts';
import { batchKey } from '../../../lib/storage/engine/keys.ts';
import {
  buildChecksummedRow,
  isRowIntact,
  RowSetChecksum,
  rowBodyEnd,
  rowBodyStart,
} from '../../../lib/storage/engine/row.ts';

const bytes = fc.uint8Array({ minLength: 1, maxLength: 60 }).map((array) => Buffer.from(array));
const nothing = { count: 0, low: 0, high: 0 };

const seal = (key: Buffer, body: Buffer): Buffer =>
  buildChecksummedRow(key, body.length, (target, at) => target.set(body, at), crc32);

describe('checksummed rows', () => {
  it('round-trips the body of a checksummed row', async () => {
    await fc.assert(
      fc.property(bytes, bytes, (key, body) => {
        const row = seal(key, body);
        expect(row.subarray(rowBodyStart, rowBodyEnd(row)).equals(body)).to.equal(true);
        expect(isRowIntact(key, row, crc32)).to.equal(true);
      }),
    );
  });

  it('detects any flipped bit in a row or its key', async () => {
    await fc.assert(
      fc.property(bytes, bytes, fc.nat(), fc.nat(7), fc.boolean(), (key, body, at, bit, inKey) => {
        const row = seal(key, body);
        const target = inKey ? key : row;
        const index = at % target.length;
        target[index] = (target[index] ?? 0) ^ (1 << bit);
        expect(isRowIntact(key, row, crc32)).to.equal(false);
      }),
    );
  });

  it('detects a truncated row', () => {
    const row = seal(Buffer.from('k'), Buffer.from('body'));
    for (let length = 0; length < row.length; length += 1) {
      expect(isRowIntact(Buffer.from('k'), row.subarray(0, length), crc32)).to.equal(false);
    }
  });

  it('rejects a row in a newer format and reports the format number', () => {
    const key = Buffer.from('k');
    const row = seal(key, Buffer.from('body'));
    row[0] = 9;
    row.writeUInt32BE(crc32(row.subarray(0, rowBodyEnd(row)), crc32(key)), rowBodyEnd(row));
    expect(() => isRowIntact(key, row, crc32)).to.throw('row format 9');
  });
});

describe('RowSetChecksum', () => {
  const rows = fc.array(fc.tuple(bytes, bytes), { maxLength: 20 });

  it('computes the same checksum regardless of row order and of rows added and then removed', async () => {
    await fc.assert(
      fc.property(rows, rows, (kept, gone) => {
        const one = new RowSetChecksum(nothing);
        const other = new RowSetChecksum(nothing);
        for (const [key, body] of [...kept, ...gone]) one.add(key, seal(key, body));
        for (const [key, body] of gone) one.remove(key, seal(key, body));
        for (const [key, body] of kept.toReversed()) other.add(key, seal(key, body));
        expect(one).to.deep.equal(other);
      }),
    );
  });

  it('detects identical changes to two rows that would cancel out in an XOR of CRCs', () => {
    const [a, b] = [Buffer.from('key:a'), Buffer.from('key:b')];
    const rowsOf = (value: string) => [seal(a, Buffer.from(value)), seal(b, Buffer.from(value))];
    const crcOf = (row: Buffer): number => row.readUInt32BE(rowBodyEnd(row));
    const sumOf = ([rowA, rowB]: readonly Buffer[]): RowSetChecksum => {
      const sum = new RowSetChecksum(nothing);
      if (rowA !== undefined) sum.add(a, rowA);
      if (rowB !== undefined) sum.add(b, rowB);
      return sum;
    };
    const [before, later] = [rowsOf('1'), rowsOf('2')];
    const xor = (found: readonly Buffer[]): number =>
      found.reduce((sum, row) => sum ^ crcOf(row), 0);
    expect(xor(before)).to.equal(xor(later));
    expect(sumOf(before).low).not.to.equal(sumOf(later).low);
    expect(sumOf(before).high).not.to.equal(sumOf(later).high);
  });

  it('produces no hash collisions among 20,000 similar rows', () => {
    const seen = new Set<string>();
    for (let index = 0; index < 20_000; index += 1) {
      const sum = new RowSetChecksum(nothing);
      const key = Buffer.from(`key:${index % 100}`);
      sum.add(key, seal(key, Buffer.from(`value ${index}`)));
      seen.add(`${sum.low}:${sum.high}`);
    }
    expect(seen.size).to.equal(20_000);
  });

  it('turns the expected totals into the found totals when their difference is added', async () => {
    const sums = fc.record({
      count: fc.nat(),
      low: fc.integer(),
      high: fc.integer(),
    });
    await fc.assert(
      fc.property(sums, sums, (found, expected) => {
        const sum = new RowSetChecksum(expected);
        sum.include(subtractTotals(found, expected));
        expect({ ...sum }).to.deep.equal(found);
        expect(areTotalsZero(subtractTotals(found, found))).to.equal(true);
      }),
    );
  });
});

describe('batch rows', () => {
  const row: BatchRow = {
    number: 2 ** 40 + 3,
    first: 2 ** 40,
    count: 5_000_000_000,
    low: -2,
    high: 1,
    ceiling: 2 ** 52 + 1,
    counters: new Map([
      [0, 12],
      [65535, -3],
    ]),
  };
  const key = batchKey(row.number);

  it('round-trips all fields of a batch row', () => {
    expect(decodeBatchRow(key, encodeBatchRow(key, row, crc32), crc32)).to.deep.equal(row);
  });

  it('returns undefined for a batch row that is corrupt or under the wrong key', () => {
    const bad = encodeBatchRow(key, row, crc32);
    bad[5] = (bad[5] ?? 0) ^ 1;
    expect(decodeBatchRow(key, bad, crc32)).to.equal(undefined);
    expect(decodeBatchRow(batchKey(1), encodeBatchRow(key, row, crc32), crc32)).to.equal(undefined);
  });
});
