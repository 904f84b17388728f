/** Requests that race with a layout change. Each test fixes the order of the events. */

import { expect } from 'chai';
import { peerErrorTexts } from '../../../lib/base/error-codes.ts';
import { Deferred } from '../../../lib/base/maybe-promise.ts';
import { peerKinds } from '../../../lib/cluster/transport/peer-messages.ts';
import { plainSibling } from '../../../lib/model/causal/record.ts';
import { encodeRecord } from '../../../lib/model/causal/record-codec.ts';
import { RequestBatcher } from '../../../lib/replication/messaging/request-batcher.ts';
import { Replication } from '../../../lib/replication/replicator/replication.ts';
import { scanRing } from '../../../lib/replication/scans/ring-scan.ts';
import type { RecordKey } from '../../../lib/storage/records/record-key.ts';
import { captureError } from '../../contract/storage-contract.ts';
import { recordKeyOf } from '../../storage/replica/replica-harness.ts';
import {
  executeOn,
  increment,
  outcomeOf,
  ownersOf,
  storedValue,
} from '../pipeline/pipeline-harness.ts';
import {
  joinChange,
  nodeIdOf,
  ReplicationHarness,
  type ReplicationTestNode,
} from '../replication-harness.ts';

const dot = { actor: 1, timestamp: 1 };
const record = { vv: [dot], siblings: [plainSibling(dot, Buffer.from('value'))] };
const recordKeys = Array.from({ length: 30 }, (_, at) => recordKeyOf(`key${at}`));

describe('during a layout change', () => {
  let harness: ReplicationHarness;

  beforeEach(async () => {
    harness = await ReplicationHarness.of(1, 'abc');
    await harness.addNode('d');
  });
  afterEach(() => harness.end());

  async function corruptForeignRecords(node: ReplicationTestNode): Promise<readonly RecordKey[]> {
    await harness.until(() => harness.isStable());
    const foreign = recordKeys.filter((recordKey) => !node.owns(recordKey));
    for (const recordKey of foreign) {
      await node.mergeRecord(recordKey, record);
      expect(
        node.replicaHarness.disk.flipBit((key) => key.equals(recordKey.storageKey)),
      ).to.not.equal(undefined);
    }
    node.replicaHarness.replica.rows.clearCache();
    return foreign;
  }

  it('a transaction waits for an earlier write that the change has delayed', async () => {
    const recordKey = recordKeyOf('counter');
    const { key } = recordKey;
    const [{ deps, operations }] = ownersOf(harness, recordKey);
    let isDisputed = true;
    Object.defineProperty(deps.ring, 'isDisputed', { get: () => isDisputed });
    void operations.coordinator.update(0, key, increment);
    await harness.time.advance(50);
    expect(await storedValue(harness, recordKey)).to.equal(undefined);
    isDisputed = false;
    const read = operations.transactions.run({ keys: [{ db: 0, key }] }, (txn) =>
      txn.once(() => txn.coordinator.read(0, key))?.bytes.toString(),
    );
    expect(await harness.time.run(read)).to.equal('1');
  });

  it('a fallback that becomes an owner stores its write instead of sending it to itself', async () => {
    const { deps } = harness.node('d');
    const commitMessages = new RequestBatcher(deps, peerKinds.commit);
    const outcomes: string[] = [];
    const replicate = (recordKey: RecordKey): Replication =>
      new Replication(
        { ...deps, commitMessages },
        {
          records: [{ recordKey, bytes: encodeRecord(record) }],
          w: 2,
          leaseId: 0,
          pop: undefined,
          reportsUnseen: false,
          isSloppy: false,
          onBehalfOf: deps.ring.numberOf(nodeIdOf('a')),
          mayRecover: () => true,
          hintRules: () => ({ usesFallbacks: true, isPartial: () => false }),
          onReplicated: () => outcomes.push('replicated'),
          onFailed: ({ message }) => outcomes.push(message),
        },
      );
    // With one owner down, the writes wait for the fallback's own commit.
    harness.down.add(nodeIdOf('b'));
    const writes = recordKeys.map(replicate);
    for (const write of writes) write.start();
    await harness.adopt(harness.next(joinChange('d')));
    harness.down.clear();
    for (const write of writes) write.resolve();
    await harness.until(() => outcomes.length === writes.length);
    await harness.time.advance(10);
    expect(harness.handled.filter(([from, to]) => from === to)).to.deep.equal([]);
  });

  it('a former owner drops corrupt records, which would fail its scans', async () => {
    const node = harness.node('a');
    await harness.adopt(harness.next(joinChange('d')));
    const moved = await corruptForeignRecords(node);
    await harness.time.advance(70_000);
    expect(moved).to.have.length.above(0);
    const left = moved.filter(({ storageKey }) =>
      node.replicaHarness.disk.rows.has(storageKey.toString('latin1')),
    );
    expect(left).to.have.length(0);
  });

  it('a forwarded write is refused if it was routed with a retired layout', async () => {
    const recordKey = recordKeyOf('key');
    const layout = harness.node('a').deps.ring.oldest;
    await harness.adopt(harness.next(joinChange('d')));
    await harness.until(() => harness.isStable());
    const [node] = ownersOf(harness, recordKey);
    const outcome = outcomeOf(() => executeOn(node, recordKey, increment, { layout }));
    expect(await harness.time.run(outcome)).to.equal(peerErrorTexts.notCoordinator);
  });

  it('a restarted scan keeps its original deadline', async () => {
    const { deps } = harness.node('a');
    const answer = new Deferred<Buffer>();
    const timeoutsMs: number[] = [];
    const call: typeof deps.transport.call = (_peer, _kind, _body, timeoutMs) => {
      timeoutsMs.push(timeoutMs);
      return answer;
    };
    const transport = { ...deps.transport, call };
    const scan = captureError(scanRing({ ...deps, transport }, { db: 0, from: 0, count: 10 }));
    await harness.adopt(harness.next(joinChange('d')));
    await harness.until(() => harness.isStable());
    answer.reject(new Error('no answer'));
    await harness.time.run(scan);
    expect(timeoutsMs.at(-1)).to.be.below(timeoutsMs[0] ?? 0);
  });
});
