import { expect } from 'chai';
import * as fc from 'fast-check';
import { elementRecordKey, type RecordKey } from '../../../lib/storage/records/record-key.ts';
import {
  ElementNameCache,
  maxCachedElementNames,
} from '../../../lib/storage/replica/rows/element-name-cache.ts';
import { PackedNameLists } from '../../../lib/storage/replica/rows/packed-name-lists.ts';
import { RecordCache } from '../../../lib/storage/replica/rows/record-cache.ts';
import { recordKeyOf } from './replica-harness.ts';

const elementOf = (key: string, name: unknown): RecordKey =>
  elementRecordKey(recordKeyOf(key), 'set', Buffer.from(`${name}`));

const idsOf = (cache: ElementNameCache, key: string) =>
  cache.recordKeysOf(recordKeyOf(key))?.map(({ id }) => id);

function createCache(maxBytes: number): ElementNameCache {
  const records = new RecordCache(1024 * 1024);
  return new ElementNameCache(maxBytes, new PackedNameLists(() => records));
}

describe('ElementNameCache', () => {
  it('stays within its memory budget and drops the names of a collection that grows too large', () => {
    const lists = createCache(100_000);
    const keys = Array.from({ length: 2000 }, (_, at) => `key ${at}`);
    lists.startEmpty(recordKeyOf('in use'));
    for (const key of keys) {
      lists.startEmpty(recordKeyOf(key));
      for (const one of [key, 'in use']) lists.add(elementOf(one, 'name'), 50);
    }
    expect(keys.filter((key) => lists.countOf(recordKeyOf(key)) === 1)).to.have.length.within(
      150,
      500,
    );
    for (let name = 1; name < maxCachedElementNames; name += 1)
      lists.add(elementOf('in use', name), 50);
    expect(lists.countOf(recordKeyOf('in use'))).to.equal(maxCachedElementNames);
    lists.add(elementOf('in use', 'one more'), 50);
    expect(lists.countOf(recordKeyOf('in use'))).to.equal(undefined);
  });

  it('drops a long list of element names when a large row is added', () => {
    const lists = createCache(1e6);
    lists.startScan(recordKeyOf('queue'))([], true);
    for (let name = 0; name < 2 * maxCachedElementNames; name += 1)
      lists.add(elementOf('queue', name), 50);
    expect(lists.countOf(recordKeyOf('queue'))).to.equal(2 * maxCachedElementNames);
    lists.add(elementOf('queue', 'large'), 100_000);
    expect(lists.countOf(recordKeyOf('queue'))).to.equal(undefined);
  });

  it('does not cache names from a scan of over 20,000 rows, even if they are deleted meanwhile', () => {
    const lists = createCache(1e6);
    const onPage = lists.startScan(recordKeyOf('large'));
    for (let name = 0; name <= 20_000; name += 1) {
      const element = elementOf('large', name);
      onPage([{ key: element.storageKey, value: Buffer.alloc(50) }], name === 20_000);
      lists.remove(element);
    }
    expect(lists.countOf(recordKeyOf('large'))).to.equal(undefined);
  });

  it('remembers an emptied key after its list has gone, until it gets an element', () => {
    const cache = createCache(10_000);
    const fill = (key: string) => {
      const meta = recordKeyOf(key);
      cache.startEmpty(meta);
      cache.add(elementRecordKey(meta, 'set', 'a'), 50);
      return meta;
    };
    const displaceLists = () => Array.from({ length: 100 }, (_, at) => fill(`other ${at}`));
    const meta = fill('emptied');
    cache.remove(elementRecordKey(meta, 'set', 'a'));
    displaceLists();
    expect(cache.countOf(meta)).to.equal(0);
    cache.add(elementRecordKey(meta, 'set', 'b'), 50);
    expect(cache.countOf(meta)).to.equal(1);
    displaceLists();
    expect(cache.countOf(meta)).to.equal(undefined);
  });

  it('keeps short lists in the record cache when its own memory is full', () => {
    const cache = createCache(10_000);
    const keys = Array.from({ length: 1000 }, (_, at) => `key ${at}`);
    for (const key of keys) {
      cache.startEmpty(recordKeyOf(key));
      for (const name of [key, '\xff'.repeat(100)]) cache.add(elementOf(key, name), 50);
      cache.pack();
    }
    for (const key of keys) {
      const ids = [key, '\xff'.repeat(100)].map((name) => elementOf(key, name).id);
      expect(idsOf(cache, key)).to.deep.equal(ids);
      cache.pack();
    }
  });

  it('lists all names of a key or none, however its list has been packed, dropped or cleared', async () => {
    const action = fc.constantFrom(
      'add',
      'add',
      'grow',
      'remove',
      'empty',
      'pack',
      'pack',
      'clear',
    );
    const keys = ['a', 'b', 'c', 'd'.repeat(9000), 'e'.repeat(20_000)];
    const step = fc.record({
      action,
      key: fc.constantFrom(...keys),
      name: fc.nat(3),
      checks: fc.boolean(),
    });
    const budget = fc.constantFrom(0, 400, 1000, 100_000);
    const property = fc.property(budget, fc.array(step, { size: '+1' }), (maxBytes, steps) => {
      const cache = createCache(maxBytes);
      const model = new Map(keys.map((key) => [key, new Set<string>()]));
      for (const key of keys) cache.startEmpty(recordKeyOf(key));
      for (const { action, key, name, checks } of steps) {
        const ids = model.get(key) as Set<string>;
        const element = elementOf(key, action === 'grow' ? 'x'.repeat(300 * name) : name);
        if (action === 'add' || action === 'grow') {
          cache.add(element, 50);
          ids.add(element.id);
        } else if (action === 'remove') {
          cache.remove(element);
          ids.delete(element.id);
        } else if (action === 'empty') {
          cache.startEmpty(recordKeyOf(key));
          ids.clear();
        } else if (action === 'pack') cache.pack();
        else if (name === 0) {
          // A failed commit can bring back a row whose name has been removed.
          cache.clear();
          ids.add(element.id);
        }
        for (const [one, all] of checks ? model : [])
          expect(idsOf(cache, one) ?? [...all]).to.have.members([...all]);
      }
    });
    await fc.assert(property, { numRuns: 200, seed: 1 });
  });
});
