import { expect } from 'chai';
import fc from 'fast-check';
import { mergeRecords, type Record } from '../../../lib/model/causal/record.ts';
import { ReadQuorumTracker } from '../../../lib/replication/coordinator/common/get-core.ts';
import { recordDigest } from '../../../lib/replication/coordinator/reads/read-messages.ts';
import { closeRecord } from '../../model/causal/arbitraries.ts';

const replicas = (count: number) => fc.array(closeRecord(), { minLength: count, maxLength: count });

const versioned = (record: Record): Buffer => recordDigest(record, (bytes) => bytes);

describe('ReadQuorumTracker', () => {
  it('returns the merge of R replicas for any mix of full and version-only responses', () => {
    fc.assert(
      fc.property(
        replicas(3),
        fc.array(fc.boolean(), { minLength: 3, maxLength: 3 }),
        (held, whole) => {
          const core = new ReadQuorumTracker(3, versioned);
          for (const [member, record] of held.entries()) {
            if (whole[member]) core.record(member, record);
            else core.addVersion(member, versioned(record));
          }
          let state = core.state();
          for (let round = 0; state.kind === 'fetch'; round += 1) {
            expect(round, 'one fetch is enough').to.be.below(1);
            for (const member of state.members) {
              const record = held[member];
              if (record !== undefined) core.record(member, record);
            }
            state = core.state();
          }
          if (state.kind !== 'reached') throw new Error(state.kind);
          const all = held.reduce(mergeRecords);
          expect(versioned(state.record)).to.deep.equal(versioned(all));
          const stale = held.flatMap((record, member) =>
            versioned(record).equals(versioned(all)) ? [] : [member],
          );
          expect([...state.stale].sort()).to.deep.equal(stale);
        },
      ),
    );
  });

  it('waits for R distinct members and does not count a dropped response', () => {
    fc.assert(
      fc.property(replicas(2), ([a, b]) => {
        if (a === undefined || b === undefined) return;
        const core = new ReadQuorumTracker(2, versioned);
        core.record(1, a);
        core.record(1, a);
        expect(core.state().kind).to.equal('waiting');
        core.record(2, b);
        expect(core.state().kind).to.equal('reached');
        core.drop(2);
        expect(core.state().kind).to.equal('waiting');
      }),
    );
  });
});
