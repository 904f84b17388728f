import { expect } from 'chai';
import { Deferred } from '../../../lib/base/maybe-promise.ts';
import { peerKinds } from '../../../lib/cluster/transport/peer-messages.ts';
import { pushTransactionDurably } from '../../../lib/replication/replicator/synced-push.ts';
import type { Hint } from '../../../lib/storage/replica/hint-store.ts';
import { recordKeyOf, setMutation } from '../../storage/replica/replica-harness.ts';
import { countHandled } from '../pipeline/pipeline-harness.ts';
import { ReplicationHarness } from '../replication-harness.ts';

describe('a durable push of several records', () => {
  it('takes one message, and ends only when the owner has synced it', async () => {
    const harness = await ReplicationHarness.of(1, 'abc');
    const [{ deps }, owner] = [harness.node('a'), harness.node('b')];
    const records: Pick<Hint, 'recordKey' | 'record' | 'row'>[] = [];
    for (const recordKey of ['{t}1', '{t}2'].map((key) => recordKeyOf(key))) {
      const record = await harness.time.run(deps.replica.mutate(recordKey, setMutation('v')));
      records.push({ recordKey, record, row: deps.replica.peek(recordKey) as Buffer });
    }
    const synced = new Deferred<void>();
    owner.deps.store.sync = () => synced;
    let hasEnded = false;
    const push = pushTransactionDurably(deps, records, [deps.ring.numberOf(owner.id) ?? -1]);
    void push.then(() => {
      hasEnded = true;
    });
    await harness.time.advance(500);
    expect(hasEnded).to.equal(false);
    synced.resolve();
    await harness.time.run(push);
    const kinds = [peerKinds.commit, peerKinds.replicate];
    expect(kinds.map((kind) => countHandled(harness, kind))).to.deep.equal([1, 0]);
    await harness.end();
  });
});
