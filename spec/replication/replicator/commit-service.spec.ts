import { expect } from 'chai';
import { StoreError } from '../../../lib/base/errors.ts';
import { peerKinds } from '../../../lib/cluster/transport/peer-messages.ts';
import { plainSibling } from '../../../lib/model/causal/record.ts';
import type { CommitHeader } from '../../../lib/replication/replicator/commit-messages.ts';
import { commitStatus, encodeCommit } from '../../../lib/replication/replicator/commit-messages.ts';
import type { RecordKey } from '../../../lib/storage/records/record-key.ts';
import { recordKeyOf, setMutation } from '../../storage/replica/replica-harness.ts';
import {
  deliver,
  executeOn,
  holdKey,
  increment,
  outcomeOf,
  ownersOf,
  rowOf,
} from '../pipeline/pipeline-harness.ts';
import { ReplicationHarness, type ReplicationTestNode } from '../replication-harness.ts';

const recordKey = recordKeyOf('k');

describe('storing commits', () => {
  let harness: ReplicationHarness;
  let node: ReplicationTestNode;

  beforeEach(async () => {
    harness = await ReplicationHarness.of(1, 'abc');
    [node] = ownersOf(harness, recordKey);
  });
  afterEach(() => harness.end());

  function commitOf(recordKeys: readonly RecordKey[], header: Partial<CommitHeader> = {}): Buffer {
    const dot = { actor: 1, timestamp: 1 };
    const record = { vv: [dot], siblings: [plainSibling(dot, Buffer.from('sent'))] };
    const defaults = {
      layout: node.deps.ring.version,
      leaseId: 0,
      pop: undefined,
      reportsUnseen: false,
    };
    return encodeCommit(
      { ...defaults, ...header },
      recordKeys.map((one) => rowOf(one, record)),
      { of: () => 0 },
    );
  }

  async function store(...commits: readonly Buffer[]): Promise<readonly number[]> {
    return [...(await harness.time.run(deliver(node, peerKinds.commit, Buffer.concat(commits))))];
  }

  it('stores or refuses each transaction of a message as a whole', async () => {
    const [other, foreign] = [recordKeyOf('other'), recordKeyOf('foreign')];
    node.deps.ring.isOwner = (slot) => slot !== foreign.slot;
    const statuses = await store(
      commitOf([other], { layout: 0 }),
      commitOf([recordKey]),
      commitOf([other, foreign]),
    );
    expect(statuses).to.deep.equal([
      commitStatus.staleLayout,
      commitStatus.stored,
      commitStatus.refused,
    ]);
    expect(await node.stored()).to.deep.equal([recordKey.storageKey]);
  });

  it('reports a winning sibling that the sender has not seen, if asked to', async () => {
    await harness.time.run(node.deps.replica.mutate(recordKey, setMutation('later')));
    const statuses = await store(
      commitOf([recordKey], { reportsUnseen: true }),
      commitOf([recordKey]),
    );
    expect(statuses).to.deep.equal([commitStatus.unseen, commitStatus.stored]);
    expect((await node.read(recordKey)).siblings).to.have.length(2);
  });

  it('lets a lease end even if its commit could not be stored', async () => {
    const release = await holdKey(harness, recordKey);
    const { staging } = node.deps.replica;
    staging.stageSuccessors = () => undefined;
    staging.merge = () => Promise.reject(new StoreError('corrupt', 'a row'));
    expect(await store(commitOf([recordKey], { leaseId: 1 }))).to.deep.equal([
      commitStatus.refused,
    ]);
    release();
    // The timeout is shorter than the time after which the lease would be reclaimed.
    const next = outcomeOf(() => executeOn(node, recordKey, increment, { timeoutMs: 100 }));
    expect(await harness.time.run(next)).to.equal('ok');
  });
});
