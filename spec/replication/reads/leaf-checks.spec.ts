import { expect } from 'chai';
import { Deferred, noop } from '../../../lib/base/maybe-promise.ts';
import { peerKinds } from '../../../lib/cluster/transport/peer-messages.ts';
import { recordKeyOf, setMutation } from '../../storage/replica/replica-harness.ts';
import { countHandled, executeOn, increment, ownersOf } from '../pipeline/pipeline-harness.ts';
import { ReplicationHarness, type ReplicationTestNode } from '../replication-harness.ts';

const recordKey = recordKeyOf('k');

describe('the leaf check before a write', () => {
  let harness: ReplicationHarness;
  let coordinator: ReplicationTestNode;
  let second: ReplicationTestNode;
  let third: ReplicationTestNode;

  beforeEach(async () => {
    harness = await ReplicationHarness.of(1, 'abc');
    [coordinator, second, third] = ownersOf(harness, recordKey);
  });
  afterEach(() => harness.end());

  /** Increments the key, and reports its new value and whether peers had to read records. */
  async function incrementKey(): Promise<readonly [value: string, hasRead: boolean]> {
    harness.handled.length = 0;
    const { after } = await harness.time.run(
      executeOn(coordinator, recordKey, increment, { w: 3 }),
    );
    const reads = countHandled(harness, peerKinds.compare) + countHandled(harness, peerKinds.read);
    return [`${after?.bytes}`, reads > 0];
  }

  it('replaces the quorum read while the owners agree', async () => {
    for (const value of ['1', '2', '3']) expect(await incrementKey()).to.deep.equal([value, false]);
  });

  it('shares one message among the keys of a tick', async () => {
    harness.slow.add(third.id);
    const writes = Array.from({ length: 20 }, (_, at) =>
      executeOn(coordinator, recordKeyOf(`k${at}`), increment),
    );
    await harness.time.run(Promise.all(writes));
    expect(countHandled(harness, peerKinds.checkLeaves)).to.equal(1);
  });

  it('detects a write that the coordinator has missed', async () => {
    const record = await harness.time.run(second.deps.replica.mutate(recordKey, setMutation('41')));
    await third.mergeRecord(recordKey, record);
    expect(await incrementKey()).to.deep.equal(['42', true]);
  });

  it('needs the agreement of R owners', async () => {
    harness.slow.add(third.id);
    await harness.time.run(third.deps.replica.mutate(recordKey, setMutation('41')));
    const { after } = await harness.time.run(
      executeOn(coordinator, recordKey, increment, { r: 3 }),
    );
    expect(`${after?.bytes}`).to.equal('42');
  });

  it('falls back to a quorum read if the coordinator has missed a flush', async () => {
    await incrementKey();
    for (const { deps, replicaHarness } of [second, third]) {
      replicaHarness.slice = () => new Promise(noop);
      await harness.time.run(deps.replica.flush([0]));
    }
    const [, hasRead] = await incrementKey();
    expect(hasRead).to.equal(true);
  });

  const faults: Record<string, (node: ReplicationTestNode) => unknown> = {
    'has incomplete trees': ({ deps }) =>
      Object.defineProperty(deps.trees, 'complete', { value: false }),
    'may have lost rows': ({ deps }) =>
      Object.defineProperty(deps.damage, 'isPossible', { value: true }),
    'does not respond': ({ handlers }) => handlers.set(peerKinds.checkLeaves, () => new Deferred()),
    'sends a truncated response': ({ handlers }) =>
      handlers.set(peerKinds.checkLeaves, () => Buffer.of(1)),
  };
  for (const [what, inject] of Object.entries(faults)) {
    it(`falls back to a quorum read if the peer ${what}`, async () => {
      await incrementKey();
      for (const node of [second, third]) inject(node);
      expect(await incrementKey()).to.deep.equal(['2', true]);
    });
  }
});
