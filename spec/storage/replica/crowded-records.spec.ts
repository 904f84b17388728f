import { expect } from 'chai';
import { Locator } from '../../../lib/storage/records/place.ts';
import { CrowdedRecords } from '../../../lib/storage/replica/crowded-records.ts';
import { ManualTime } from '../../support/manual-time.ts';

const place = new Locator(Buffer.alloc(16)).locate(0, Buffer.from('busy'));
const long = Array.from({ length: 11 }, (_, at) => ({ actor: at + 1, stamp: 1 }));
const ageMs = 100;
const lapMs = 1000;

describe('VectorPruneCandidates', () => {
  it('requeues a record after its version vector pruning is cancelled, without a new write', async () => {
    const time = new ManualTime();
    const crowded = new CrowdedRecords(time);
    const take = () => crowded.take(10, ageMs, lapMs).map(({ place: { id } }) => id);
    crowded.note(place, long);
    expect(take(), 'too early').to.deep.equal([]);
    await time.advance(ageMs);
    expect(take()).to.deep.equal([place.id]);
    expect(take(), 'already taken').to.deep.equal([]);
    crowded.putBack();
    expect(take()).to.deep.equal([place.id]);
  });
});
