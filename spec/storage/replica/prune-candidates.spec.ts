import { expect } from 'chai';
import { KeyLocator } from '../../../lib/storage/records/record-key.ts';
import { VectorPruneCandidates } from '../../../lib/storage/replica/prune-candidates.ts';
import { ManualTime } from '../../support/manual-time.ts';

const recordKey = new KeyLocator(Buffer.alloc(16)).locate(0, Buffer.from('busy'));
const long = Array.from({ length: 11 }, (_, at) => ({ actor: at + 1, timestamp: 1 }));
const ageMs = 100;
const cooldownMs = 1000;

describe('VectorPruneCandidates', () => {
  it('requeues a record after its version vector pruning is cancelled, without a new write', async () => {
    const time = new ManualTime();
    const candidates = new VectorPruneCandidates(time);
    const take = () => candidates.take(10, ageMs, cooldownMs).map(({ recordKey: { id } }) => id);
    candidates.consider(recordKey, long);
    expect(take(), 'too early').to.deep.equal([]);
    await time.advance(ageMs);
    expect(take()).to.deep.equal([recordKey.id]);
    expect(take(), 'already taken').to.deep.equal([]);
    candidates.requeue();
    expect(take()).to.deep.equal([recordKey.id]);
  });
});
