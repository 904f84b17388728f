import { expect } from 'chai';
import { noActors } from '../../../lib/storage/records/actor-allocator.ts';
import { KeyLocator } from '../../../lib/storage/records/record-key.ts';
import { liveRecordStatus } from '../../../lib/storage/records/record-state.ts';
import { encodeRecordRow } from '../../../lib/storage/records/stored-record.ts';
import { VectorPruneCandidates } from '../../../lib/storage/replica/prune-candidates.ts';
import { ManualTime } from '../../support/manual-time.ts';

const recordKey = new KeyLocator(Buffer.alloc(16)).locate(0, Buffer.from('busy'));
const vv = Array.from({ length: 11 }, (_, at) => ({ actor: at + 1, timestamp: 1 }));
const stored = { ...liveRecordStatus(0), localActors: noActors, record: { vv, siblings: [] } };
const long = encodeRecordRow(recordKey.storageKey, stored, () => 0);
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

  it('queues a record again only if it was written during the previous attempt', async () => {
    const time = new ManualTime();
    const candidates = new VectorPruneCandidates(time);
    const counts: number[] = [];
    for (const isWritten of [true, true, false]) {
      if (isWritten) candidates.consider(recordKey, long);
      await time.advance(cooldownMs);
      counts.push(candidates.take(10, 0, cooldownMs).length);
    }
    expect(counts).to.deep.equal([1, 1, 0]);
  });
});
