import { expect } from 'chai';
import { KeyLocator } from '../../../lib/storage/records/place.ts';
import { VectorPruneCandidates } from '../../../lib/storage/replica/crowded-records.ts';
import { ManualTime } from '../../support/manual-time.ts';

const place = new KeyLocator(Buffer.alloc(16)).locate(0, Buffer.from('busy'));
const long = Array.from({ length: 11 }, (_, at) => ({ actor: at + 1, stamp: 1 }));
const ageMs = 100;
const lapMs = 1000;

describe('VectorPruneCandidates', () => {
  it('requeues a record after its version vector pruning is cancelled, without a new write', async () => {
    const time = new ManualTime();
    const crowded = new VectorPruneCandidates(time);
    const take = () => crowded.take(10, ageMs, lapMs).map(({ recordKey: { id } }) => id);
    crowded.consider(place, long);
    expect(take(), 'too early').to.deep.equal([]);
    await time.advance(ageMs);
    expect(take()).to.deep.equal([place.id]);
    expect(take(), 'already taken').to.deep.equal([]);
    crowded.requeue();
    expect(take()).to.deep.equal([place.id]);
  });
});
