import { expect } from 'chai';
import { KeyLocator } from '../../../lib/storage/records/place.ts';
import { PurgedKeyTimestamps } from '../../../lib/storage/replica/past-lives.ts';

describe('PurgedKeyTimestamps', () => {
  it('tracks a purged key separately from the same name in other databases', () => {
    const locator = new KeyLocator(Buffer.alloc(32, 7));
    const places = Array.from({ length: 16 }, (_, db) => locator.locate(db, Buffer.from('k')));
    const lives = new PurgedKeyTimestamps();
    lives.record(places[3] as (typeof places)[0], 5);
    const expected = places.map(({ db }) => (db === 3 ? 5 : 0));
    expect(places.map((place) => lives.lastWriteOf(place))).to.deep.equal(expected);
  });
});
