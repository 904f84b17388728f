import { expect } from 'chai';
import * as fc from 'fast-check';
import { StoreError } from '../../../lib/base/errors.ts';
import {
  batchKey,
  cleanupIndexKey,
  cleanupIndexRange,
  dataKey,
  dataRange,
  familyRange,
  hashOfRowKey,
  hintKey,
  hintRange,
  hintRangeAfterNode,
  isDataOrHintKey,
  matchesClientKey,
  nodeMetadataKey,
  parseBatchKey,
  parseCleanupIndexKey,
  parseDataKey,
  parseHintKey,
  scanPositionOf,
  slotRange,
} from '../../../lib/storage/engine/keys.ts';
import type { KeyRange } from '../../../lib/storage/engine/storage.ts';

const bytes = fc.uint8Array({ maxLength: 200 }).map((array) => Buffer.from(array));
const location = fc.record({
  slot: fc.integer({ min: 0, max: 16383 }),
  hash32: fc.integer({ min: 0, max: 2 ** 32 - 1 }),
  db: fc.integer({ min: 0, max: 255 }),
});
const inside = (key: Buffer, { from, to }: KeyRange): boolean =>
  Buffer.compare(from, key) <= 0 && Buffer.compare(key, to) < 0;

describe('storage keys', () => {
  it('round-trips all fields of a data key', async () => {
    await fc.assert(
      fc.property(location, bytes, bytes, (where, key, element) => {
        const parsed = parseDataKey(dataKey(where, key, element));
        expect(parsed).to.deep.equal({ ...where, key, element });
      }),
    );
  });

  it('matches a data key only to its own client key, and only if that key is under 128 bytes', async () => {
    const similar = fc.uint8Array({ maxLength: 3, max: 2 }).map((array) => Buffer.from(array));
    const some = fc.oneof(similar, similar, bytes);
    const db = fc.integer({ min: 0, max: 2 });
    await fc.assert(
      fc.property(
        location,
        some,
        some,
        some,
        db,
        db,
        (where, key, element, other, of, queriedDb) => {
          const before = Buffer.from('what lies before it');
          const stored = dataKey({ ...where, db: of }, key, element);
          const all = Buffer.concat([before, stored]);
          const isFound = matchesClientKey(all, before.length, stored.length, queriedDb, other);
          const isSame = of === queriedDb && element.length === 0 && key.equals(other);
          expect(isFound).to.equal(isSame && key.length < 128);
        },
      ),
    );
  });

  it('sorts hint keys by target node, then by data key', async () => {
    const target = fc.uint8Array({ minLength: 20, maxLength: 20 }).map((id) => Buffer.from(id));
    await fc.assert(
      fc.property(target, target, location, location, bytes, (one, other, a, b, key) => {
        const first = dataKey(a, key);
        const second = dataKey(b, key);
        const hint = hintKey(one, first);
        expect(parseHintKey(hint)).to.deep.equal({ target: one, dataKey: first });
        const order = Buffer.compare(one, other) || Buffer.compare(first, second);
        expect(Buffer.compare(hint, hintKey(other, second))).to.equal(order);
        expect(inside(hint, hintRange(other))).to.equal(one.equals(other));
        const isAfter = one.equals(other) && Buffer.compare(first, second) > 0;
        expect(inside(hint, hintRange(other, second))).to.equal(isAfter);
        expect(inside(hint, hintRangeAfterNode(other))).to.equal(Buffer.compare(one, other) > 0);
        expect([inside(hint, hintRangeAfterNode()), isDataOrHintKey(hint)]).to.deep.equal([
          true,
          true,
        ]);
      }),
    );
  });

  it('encodes storage keys in the documented on-disk format', () => {
    const key = dataKey({ slot: 0x0102, hash32: 0x0a0b0c0d, db: 5 }, Buffer.from('kk'));
    expect(key.toString('hex')).to.equal('6401020a0b0c0d05026b6b');
    expect(cleanupIndexKey('expires', 0x010203040506, key).toString('hex')).to.equal(
      `65010203040506${key.toString('hex')}`,
    );
    expect(batchKey(258).toString('hex')).to.equal('62000000000102');
    expect(nodeMetadataKey('id').toString('hex')).to.equal('6d6964');
    expect(hintKey(Buffer.alloc(20, 0xee), key).toString('hex')).to.equal(
      `68${'ee'.repeat(20)}01020a0b0c0d05026b6b`,
    );
  });

  it('sorts data keys by slot, hash32 and database', async () => {
    await fc.assert(
      fc.property(location, location, bytes, bytes, (a, b, keyA, keyB) => {
        const order = a.slot - b.slot || a.hash32 - b.hash32 || a.db - b.db;
        fc.pre(order !== 0);
        const found = Buffer.compare(dataKey(a, keyA), dataKey(b, keyB));
        expect(found).to.equal(Math.sign(order));
      }),
    );
  });

  it('encodes distinct key and element pairs as distinct storage keys', async () => {
    await fc.assert(
      fc.property(location, bytes, bytes, bytes, bytes, (where, keyA, keyB, elementA, elementB) => {
        fc.pre(!keyA.equals(keyB) || !elementA.equals(elementB));
        const a = dataKey(where, keyA, elementA);
        expect(a.equals(dataKey(where, keyB, elementB))).to.equal(false);
      }),
    );
  });

  it('places a data key within the ranges of its scan position, slot and key family', async () => {
    await fc.assert(
      fc.property(location, bytes, (where, key) => {
        const encoded = dataKey(where, key);
        const position = where.slot * 2 ** 32 + where.hash32;
        expect(scanPositionOf(encoded)).to.equal(position);
        expect(inside(encoded, dataRange())).to.equal(true);
        expect(inside(encoded, dataRange(position, position + 1))).to.equal(true);
        expect(inside(encoded, dataRange(position + 1))).to.equal(false);
        expect(inside(encoded, slotRange(where.slot, where.slot + 1))).to.equal(true);
        expect(inside(encoded, slotRange(0, where.slot))).to.equal(false);
        expect(inside(encoded, familyRange('data'))).to.equal(true);
        expect(inside(encoded, familyRange('hint'))).to.equal(false);
        expect(isDataOrHintKey(encoded)).to.equal(true);
      }),
    );
  });

  it('selects cleanup index keys by time, with an inclusive upper bound', () => {
    const key = dataKey({ slot: 1, hash32: 2, db: 3 }, Buffer.from('k'));
    const at = cleanupIndexKey('deleted', 1000, key);
    expect(parseCleanupIndexKey(at)).to.deep.equal({ atMs: 1000, dataKey: key });
    expect(inside(at, cleanupIndexRange('deleted', 1000))).to.equal(true);
    expect(inside(at, cleanupIndexRange('deleted', 999))).to.equal(false);
    expect(inside(at, cleanupIndexRange('expired', 1000))).to.equal(false);
    expect(isDataOrHintKey(at)).to.equal(false);
  });

  it('gives the elements of a key distinct hashes that depend on the secret', () => {
    for (const length of [0, 5, 127, 128, 300]) {
      const key = Buffer.alloc(length, 0xff);
      const of = (name: string): Buffer =>
        dataKey({ slot: 1, hash32: 2, db: 3 }, key, Buffer.from(name));
      const names = Array.from({ length: 1000 }, (_, index) => `field ${index}`);
      expect(new Set(names.map((name) => hashOfRowKey(of(name), 7))).size).to.be.above(995);
      expect(hashOfRowKey(of('field'), 7)).not.to.equal(hashOfRowKey(of('field'), 8));
      expect(hashOfRowKey(of(''), 7)).to.equal(hashOfRowKey(of(''), 8));
    }
  });

  it('rejects malformed storage keys as corrupt', () => {
    const valid = dataKey({ slot: 1, hash32: 2, db: 3 }, Buffer.from('key'));
    const cases = [
      Buffer.alloc(0),
      valid.subarray(0, 8),
      valid.subarray(0, 11),
      Buffer.concat([valid.subarray(0, 8), Buffer.alloc(9, 0xff)]),
      nodeMetadataKey('a name that is long enough'),
    ];
    for (const bad of cases) expect(() => parseDataKey(bad)).to.throw(StoreError);
    expect(() => parseCleanupIndexKey(Buffer.alloc(7))).to.throw(StoreError);
    expect(parseBatchKey(batchKey(7))).to.equal(7);
    expect(parseBatchKey(Buffer.alloc(8))).to.equal(undefined);
  });
});
