import { expect } from 'chai';
import * as fc from 'fast-check';
import { dataKey } from '../../../lib/storage/engine/keys.ts';
import { RecordCache } from '../../../lib/storage/replica/rows/record-cache.ts';

const key = (number: number): Buffer => Buffer.from(`key:${number}`);
/** Produces few distinct hashes, so that collisions and probing are common. */
const hashOf = (number: number): number => (Math.imul(number % 37, 0x9e3779b9) >>> 0) % 4096;

describe('RecordCache', () => {
  it('distinguishes a cached row, a key known to be absent and a cache miss', () => {
    const cache = new RecordCache(1024 * 1024);
    expect(cache.get(1, key(1))).to.equal(undefined);
    cache.put(1, key(1), Buffer.from('one'));
    cache.put(1, key(2), Buffer.alloc(0));
    expect(cache.get(1, key(1))?.toString()).to.equal('one');
    expect(cache.get(1, key(2))?.length).to.equal(0);
    expect(cache.get(2, key(1))).to.equal(undefined);
    cache.remove(1, key(1));
    expect(cache.get(1, key(1))).to.equal(undefined);
  });

  it('never returns a stale row under random puts, removals and evictions', async () => {
    const operation = fc.record({
      kind: fc.constantFrom('put', 'put', 'put', 'get', 'remove'),
      number: fc.nat(200),
      length: fc.oneof(fc.constant(100), fc.nat(3000), fc.integer({ min: 15_000, max: 20_000 })),
    });
    await fc.assert(
      fc.property(fc.array(operation, { minLength: 100, maxLength: 600 }), (operations) => {
        const cache = new RecordCache(200 * 1024);
        const rows = new Map<number, Buffer>();
        // Reuse each key buffer, as a read followed by a write does, to exercise the last-lookup
        // shortcut.
        const keys = Array.from({ length: 201 }, (_, number) => key(number));
        operations.forEach(({ kind, number, length }, step) => {
          const keyBytes = keys[number] as Buffer;
          if (kind === 'put') {
            const row = Buffer.alloc(length, `${number}.${step};`);
            cache.put(hashOf(number), keyBytes, row);
            rows.set(number, row);
          } else if (kind === 'remove') {
            cache.remove(hashOf(number), keyBytes);
            rows.delete(number);
          }
          cache.prefetch(Uint32Array.of(hashOf(number), hashOf(step)));
          const found = cache.get(hashOf(number), keyBytes);
          if (found !== undefined)
            expect(found.equals(rows.get(number) ?? Buffer.of(1))).to.equal(true);
          expect(cache.bytes).to.be.at.most(256 * 1024);
        });
      }),
      { numRuns: 60 },
    );
  });

  it('finds a cached record by client key when the key is short', () => {
    const cache = new RecordCache(1024 * 1024);
    const long = Buffer.alloc(200, 'k');
    const records = [
      { db: 0, key: key(1) },
      { db: 1, key: key(1) },
      { db: 0, key: key(2) },
      { db: 0, key: long },
    ];
    for (const [index, { db, key }] of records.entries()) {
      cache.put(9, dataKey({ slot: 5, hash32: 9, db }, key), Buffer.of(index));
    }
    const found = records.map(({ db, key }) => cache.getByClientKey(9, db, key)?.[0]);
    expect(found).to.deep.equal([0, 1, 2, undefined]);
    expect(cache.getByClientKey(9, 0, key(3))).to.equal(undefined);
  });

  it('stays within its memory limit and keeps the newest rows', () => {
    const maxBytes = 2 * 1024 * 1024;
    const cache = new RecordCache(maxBytes);
    for (let number = 0; number < 100_000; number += 1) {
      cache.put(Math.imul(number, 0x9e3779b9) >>> 0, key(number), Buffer.alloc(100, number % 251));
    }
    expect(cache.bytes).to.be.at.most(maxBytes);
    expect(cache.count).to.be.within(5_000, 20_000);
    const newest = cache.get(Math.imul(99_999, 0x9e3779b9) >>> 0, key(99_999));
    expect(newest?.[0]).to.equal(99_999 % 251);
  });

  it('reuses the space of deleted rows instead of growing the cache', () => {
    const cache = new RecordCache(64 * 1024 * 1024);
    const longLived = Array.from({ length: 100 }, (_, number) => key(-1 - number));
    for (const [number, one] of longLived.entries())
      cache.put(number, one, Buffer.alloc(100, number));
    const hashOf = (number: number): number => Math.imul(number, 0x9e3779b9) >>> 0;
    for (let number = 0; number < 40_000; number += 1) {
      cache.put(hashOf(number), key(number), Buffer.alloc(100));
      const before = number - 1000;
      if (before >= 0) cache.put(hashOf(before), key(before), Buffer.alloc(0));
    }
    expect(cache.bytes).to.be.below(4 * 1024 * 1024);
    const found = longLived.map((one, number) => cache.get(number, one)?.[0]);
    expect(found).to.deep.equal(longLived.map((_, number) => number));
  });

  it('does not evict a row that is read regularly', () => {
    const cache = new RecordCache(1024 * 1024);
    const hot = key(-1);
    cache.put(7, hot, Buffer.alloc(100, 1));
    for (let number = 0; number < 50_000; number += 1) {
      cache.put(Math.imul(number, 0x9e3779b9) >>> 0, key(number), Buffer.alloc(100));
      if (number % 100 === 0) expect(cache.get(7, hot)?.[0], `after ${number}`).to.equal(1);
    }
  });

  it('does not cache a row larger than half the budget and evicts its previous version', () => {
    const cache = new RecordCache(1024 * 1024);
    for (const before of [10, 100_000]) {
      cache.put(1, key(1), Buffer.alloc(before));
      cache.put(1, key(1), Buffer.alloc(600_000));
      expect(cache.get(1, key(1))).to.equal(undefined);
    }
  });

  it('caches a large row without copying it, borrowing memory from the slabs until it is evicted', () => {
    const maxBytes = 4 * 1024 * 1024;
    const cache = new RecordCache(maxBytes);
    const fill = (): number => {
      for (let number = 0; number < 100_000; number += 1) {
        cache.put(Math.imul(number, 0x9e3779b9) >>> 0, key(number), Buffer.alloc(100));
      }
      return cache.count;
    };
    const baseline = fill();
    const row = Buffer.alloc(1_500_000);
    cache.put(7, key(-1), row);
    expect(cache.get(7, key(-1)) === row).to.equal(true);
    expect(cache.bytes).to.be.at.most(maxBytes);
    expect(cache.count).to.be.below(0.7 * baseline);
    expect(fill()).to.be.above(0.9 * baseline);
    expect(cache.get(7, key(-1))?.length).to.equal(undefined);
  });
});
