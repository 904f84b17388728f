import { expect } from 'chai';
import { elementRecordKey } from '../../../lib/storage/records/record-key.ts';
import { ElementNameCache } from '../../../lib/storage/replica/rows/element-name-cache.ts';
import { recordKeyOf } from './replica-harness.ts';

describe('ElementNameCache', () => {
  it('remembers an emptied key after its list has gone, until it gets an element', () => {
    const cache = new ElementNameCache(10_000);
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
});
