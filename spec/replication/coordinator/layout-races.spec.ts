/** Requests that race with a layout change. Each test fixes the order of the events. */
import { expect } from 'chai';
import { RedisError } from '../../../lib/base/errors.ts';
import { Deferred } from '../../../lib/base/maybe-promise.ts';
import type { PeerRequest } from '../../../lib/cluster/transport/transport.ts';
import { plainSibling } from '../../../lib/model/causal/record.ts';
import { SlotLocks } from '../../../lib/replication/coordinator/common/slot-locks.ts';
import { scanRing } from '../../../lib/replication/coordinator/ring-scan.ts';
import { encodeForward } from '../../../lib/replication/coordinator/writes/forward-messages.ts';
import { ForwardService } from '../../../lib/replication/coordinator/writes/forward-service.ts';
import { Replication } from '../../../lib/replication/coordinator/writes/replication.ts';
import type { RecordKey } from '../../../lib/storage/records/record-key.ts';
import { captureError } from '../../contract/storage-contract.ts';
import { recordKeyOf } from '../../storage/replica/replica-harness.ts';
import {
  joinChange,
  nodeIdOf,
  ReplicationHarness,
  type ReplicationTestNode,
} from './replication-harness.ts';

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
    const { deps, operations } = harness.node('a');
    const recordKey = recordKeyOf('counter');
    let isDisputed = true;
    Object.defineProperty(deps.ring, 'isDisputed', { get: () => isDisputed });
    deps.ring.isDisputedFor = () => isDisputed;
    const changed = new Deferred<void>();
    deps.ring.nextChange = () => changed;
    const write = operations.update(
      recordKey,
      { kind: 'increment', by: 1n },
      { w: 1, r: 1 },
      undefined,
    );
    const mayStart = new Deferred<void>();
    mayStart.resolveWith(() => operations.settled([recordKey]));
    await harness.time.advance(50);
    expect(mayStart.pending).to.equal(true);
    isDisputed = false;
    changed.resolve();
    await harness.time.run(write);
    expect(mayStart.pending).to.equal(false);
  });

  it('a fallback that becomes an owner stores its write instead of sending it to itself', async () => {
    const { deps } = harness.node('d');
    const needs = { w: 2, reportUnseen: false, onBehalfOf: deps.ring.numberOf(nodeIdOf('a')) ?? 0 };
    // With one owner down, the writes wait for the fallback's own commit.
    harness.down.add(nodeIdOf('b'));
    const writes = recordKeys.map((recordKey) => Replication.start(deps, recordKey, record, needs));
    await harness.adopt(harness.next(joinChange('d')));
    harness.down.clear();
    for (const write of writes) write.resolve();
    await harness.time.run(Promise.allSettled(writes.map(({ outcome }) => outcome)));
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

  it('a forwarded write is refused if its layout cannot be fetched', async () => {
    const { deps, operations } = harness.node('a');
    const catchUp = (): never => {
      throw new Error('the link is down');
    };
    const service = new ForwardService({ ...deps, catchUp }, operations, new SlotLocks());
    const body = encodeForward(
      { recordKey: recordKeyOf('key'), layout: deps.ring.version + 1, flushTimestamp: 0 },
      { timeoutMs: 1000, w: 2, r: 2 },
      { op: 'update', update: { kind: 'delete' }, context: undefined },
    );
    const execute = async () =>
      service.execute({ from: nodeIdOf('b'), ageMs: 0, body } as PeerRequest);
    const error = await harness.time.run(captureError(execute()));
    expect(error)
      .to.be.instanceOf(RedisError)
      .with.property('message')
      .that.matches(/^CLUSTERDOWN .*layout/);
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
