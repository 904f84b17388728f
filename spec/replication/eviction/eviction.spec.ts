import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import * as fc from 'fast-check';
import { decodeConsumer } from '../../../lib/commands/stream/stream-format.ts';
import {
  encodeField,
  fieldExpiryOf,
  fieldHeader,
  fieldValueOf,
} from '../../../lib/model/collections/hash-fields.ts';
import { AccessTable, decayed } from '../../../lib/replication/eviction/access-table.ts';
import { decodeUsageReport } from '../../../lib/replication/eviction/usage-messages.ts';
import { VictimSelector } from '../../../lib/replication/eviction/victim-selector.ts';
import { elementKey } from '../../../lib/storage/engine/element-keys.ts';
import { dataKey } from '../../../lib/storage/engine/keys.ts';
import { fieldIndexEntry } from '../../../lib/storage/records/field-expiry-index.ts';
import { sampleUsage } from '../../fuzz/usage-targets.ts';
import { SeededRandom } from '../../sim/seeded-random.ts';
import { root } from '../../support/root.ts';

const range = (length: number) => Array.from({ length }, (_, at) => at);
const lfu = { logFactor: 10, decayMs: 60_000 };

describe('the access table', () => {
  it('keeps its entries when it grows, and forgets the oldest of a full bucket', () => {
    const table = new AccessTable();
    const ids = range(9).map((at) => at * 2 ** 24);
    for (const [at, id] of ids.entries()) table.touch(id, 100 + at, lfu, 0);
    table.reserve(100_000);
    expect(ids.map((id) => table.get(id)?.usedAtMs)).to.deep.equal([
      undefined,
      ...range(8).map((at) => 101 + at),
    ]);
  });

  it('counts accesses logarithmically, and decays the count', () => {
    const [table, random] = [new AccessTable(), new SeededRandom(1)];
    for (const _ of range(1000)) table.touch(1, 1, lfu, random.below(1e6) / 1e6);
    const usage = table.get(1) ?? expect.fail();
    expect(usage.frequency).to.be.within(14, 25);
    expect(decayed(usage, 1 + 3 * lfu.decayMs, lfu)).to.equal(usage.frequency - 3);
  });
});

describe('the choice of keys to evict', () => {
  const sample = (from: number) => range(500).map((at) => ({ score: from + at, bytes: 1 }));
  const goal = { bytes: 1000, samples: 5, keys: 100_000 };

  it('takes the lowest scores, and no more than it needs', () => {
    const chosen = new VictimSelector(new SeededRandom(1)).select(sample(0).reverse(), {
      ...goal,
      bytes: 3,
    });
    expect(chosen.map(({ score }) => score)).to.deep.equal([0, 1, 2]);
  });

  it('takes few keys from a sample that is better than the others', () => {
    const selector = new VictimSelector(new SeededRandom(1));
    expect(selector.select(sample(0), goal)).to.have.length(100);
    expect(selector.select(sample(1000), goal)).to.have.length(10);
  });
});

describe('the formats of field expiry and eviction', () => {
  const file = readFileSync(join(root, 'spec/fixtures/expiry-and-eviction-v1.json'), 'utf8');
  const row = (name: string) => Buffer.from(JSON.parse(file)[name], 'hex');

  it('are still read in version 1', () => {
    const field = row('field').toString('latin1');
    expect([fieldValueOf(field), fieldExpiryOf(field)]).to.deep.equal(['v', 4e12]);
    const key = elementKey(dataKey({ slot: 1, hash32: 2, db: 0 }, Buffer.from('h')), 'hash', 'k');
    expect(fieldIndexEntry(4e12, key).key).to.deep.equal(row('field index entry'));
    expect(decodeConsumer(row('consumer').toString('latin1'))).to.deep.equal({
      seenAtMs: 2,
      activeAtMs: 1,
    });
    expect(decodeUsageReport(row('usage report'))).to.deep.equal(sampleUsage);
  });

  it('keep any field value, even one that looks like a header', async () => {
    const time = fc.oneof(fc.constant(0), fc.integer({ min: 1, max: 2 ** 48 - 1 }));
    const values = fc
      .tuple(time, fc.nat(20), fc.string())
      .map(([atMs, cut, rest]) => fieldHeader(atMs).slice(0, cut) + rest);
    await fc.assert(
      fc.property(values, time, (value, atMs) => {
        const stored = encodeField(value, atMs);
        expect([fieldValueOf(stored), fieldExpiryOf(stored)]).to.deep.equal([value, atMs]);
      }),
    );
  });
});
