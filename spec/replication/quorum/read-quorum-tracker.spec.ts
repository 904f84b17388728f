import { expect } from 'chai';
import * as fc from 'fast-check';
import { mergeRecords, type Record } from '../../../lib/model/causal/record.ts';
import { ReadQuorumTracker } from '../../../lib/replication/quorum/read-quorum-tracker.ts';
import { recordDigest } from '../../../lib/replication/reads/read-messages.ts';
import { smallRecord } from '../../model/causal/arbitraries.ts';

const replicas = (count: number) => fc.array(smallRecord(), { minLength: count, maxLength: count });

const digest = (record: Record): Buffer => recordDigest(record, (bytes) => bytes);

describe('ReadQuorumTracker', () => {
  it('returns the merge of R replicas for any mix of full and version-only responses', async () => {
    await fc.assert(
      fc.property(
        replicas(3),
        fc.array(fc.boolean(), { minLength: 3, maxLength: 3 }),
        (held, sendsRecord) => {
          const tracker = new ReadQuorumTracker(3, digest);
          for (const [member, record] of held.entries()) {
            if (sendsRecord[member]) tracker.record(member, record);
            else tracker.addVersion(member, digest(record));
          }
          let state = tracker.state();
          for (let round = 0; state.kind === 'fetch'; round += 1) {
            expect(round, 'one fetch is enough').to.be.below(1);
            for (const member of state.members) {
              const record = held[member];
              if (record !== undefined) tracker.record(member, record);
            }
            state = tracker.state();
          }
          if (state.kind !== 'reached') throw new Error(state.kind);
          const all = held.reduce(mergeRecords);
          expect(digest(state.record)).to.deep.equal(digest(all));
          const stale = held.flatMap((record, member) =>
            digest(record).equals(digest(all)) ? [] : [member],
          );
          expect([...state.stale].sort()).to.deep.equal(stale);
        },
      ),
    );
  });

  it('waits for R distinct members and does not count a dropped response', async () => {
    await fc.assert(
      fc.property(replicas(2), ([a, b]) => {
        if (a === undefined || b === undefined) return;
        const tracker = new ReadQuorumTracker(2, digest);
        tracker.record(1, a);
        tracker.record(1, a);
        expect(tracker.state().kind).to.equal('waiting');
        tracker.record(2, b);
        expect(tracker.state().kind).to.equal('reached');
        tracker.drop(2);
        expect(tracker.state().kind).to.equal('waiting');
      }),
    );
  });
});
