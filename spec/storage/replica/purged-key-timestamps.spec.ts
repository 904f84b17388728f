import { expect } from 'chai';
import { KeyLocator } from '../../../lib/storage/records/record-key.ts';
import { PurgedKeyTimestamps } from '../../../lib/storage/replica/purged-key-timestamps.ts';

describe('PurgedKeyTimestamps', () => {
  it('tracks a purged key separately from the same name in other databases', () => {
    const locator = new KeyLocator(Buffer.alloc(32, 7));
    const recordKeys = Array.from({ length: 16 }, (_, db) => locator.locate(db, Buffer.from('k')));
    const purged = new PurgedKeyTimestamps();
    purged.record(recordKeys[3] as (typeof recordKeys)[0], 5);
    const expected = recordKeys.map(({ db }) => (db === 3 ? 5 : 0));
    expect(recordKeys.map((recordKey) => purged.lastWriteOf(recordKey))).to.deep.equal(expected);
  });
});
