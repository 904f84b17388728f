import { expect } from 'chai';
import * as fc from 'fast-check';
import { Deferred } from '../../../lib/base/maybe-promise.ts';
import { peerKinds } from '../../../lib/cluster/transport/peer-messages.ts';
import { PeerError } from '../../../lib/cluster/transport/transport.ts';
import { plainSibling, type Record } from '../../../lib/model/causal/record.ts';
import { visibleSibling } from '../../../lib/model/causal/visibility.ts';
import type { VisibleValue } from '../../../lib/model/strings/update.ts';
import { DigestReads } from '../../../lib/replication/reads/digest-reads.ts';
import { compareStatus } from '../../../lib/replication/reads/read-messages.ts';
import type { RecordKey } from '../../../lib/storage/records/record-key.ts';
import { smallRecord } from '../../model/causal/arbitraries.ts';
import { recordKeyOf } from '../../storage/replica/replica-harness.ts';
import { nodeIdOf, ReplicationHarness, type ReplicationTestNode } from '../replication-harness.ts';

const records = fc.array(
  smallRecord().filter(({ vv }) => vv.length > 0),
  { minLength: 1, maxLength: 30 },
);

/** Starts all reads in the same tick. */
function readAll(
  harness: ReplicationHarness,
  { deps }: ReplicationTestNode,
  recordKeys: readonly RecordKey[],
  r: number,
): Promise<readonly (VisibleValue | undefined)[]> {
  const reads = new DigestReads(deps);
  return harness.time.run(
    Promise.all(
      recordKeys.map(async (recordKey) =>
        deps.expiries.confirmValue(await reads.read(recordKey, r)),
      ),
    ),
  );
}

/** Returns the value that GET would return for `record`. */
function visibleValue(record: Record, nowMs: number): VisibleValue | undefined {
  const winner = visibleSibling(record, nowMs);
  return winner && { bytes: winner.bytes, expireAtMs: winner.expireAtMs };
}

/** Returns a single-writer record whose value is its timestamp. */
function written(timestamp: number): Record {
  const dot = { actor: 1, timestamp };
  return { vv: [dot], siblings: [plainSibling(dot, Buffer.from(`${timestamp}`))] };
}

function bare(seen: VisibleValue | undefined): VisibleValue | undefined {
  return seen && { bytes: seen.bytes, expireAtMs: seen.expireAtMs };
}

describe('digest reads', () => {
  it('return the merged value of R owners, whichever owner missed a write', async () => {
    await fc.assert(
      fc.property(fc.nat(1e6), records, fc.nat(2), async (seed, written, missing) => {
        const harness = await ReplicationHarness.of(seed, 'abcd');
        const recordKeys = written.map((_, index) => recordKeyOf(`k${index % 12}`, index % 3));
        for (const [index, recordKey] of recordKeys.entries()) {
          const owners = [...harness.nodes.values()].filter((node) => node.owns(recordKey));
          for (const [at, owner] of owners.entries()) {
            if (index % 4 !== 0 || at !== missing)
              await owner.mergeRecord(recordKey, written[index] as Record);
          }
        }
        const nowMs = harness.time.system().clock.wallMs();
        for (const node of harness.nodes.values()) {
          const mergedRecords = await Promise.all(
            recordKeys.map((recordKey) => harness.mergedRecord(recordKey)),
          );
          const seen = await readAll(harness, node, recordKeys, 2);
          expect(seen.map(bare)).to.deep.equal(
            mergedRecords.map((merged) => visibleValue(merged, nowMs)),
          );
        }
        await harness.end();
      }),
      { numRuns: 40 },
    );
  });

  it('send one message per member for all reads in a tick', async () => {
    const harness = await ReplicationHarness.of(1, 'abc');
    const recordKeys = Array.from({ length: 50 }, (_, index) => recordKeyOf(`k${index}`, 0));
    for (const node of harness.nodes.values()) {
      for (const recordKey of recordKeys) {
        await node.mergeRecord(recordKey, { vv: [{ actor: 1, timestamp: 1 }], siblings: [] });
      }
    }
    for (const [r, expectedRequests] of [
      [1, 0],
      [2, 2],
      [3, 2],
    ] as const) {
      harness.handled.length = 0;
      await readAll(harness, harness.node('a'), recordKeys, r);
      expect(harness.handled.map(([, , kind]) => kind)).to.deep.equal(
        Array.from({ length: expectedRequests }, () => peerKinds.compare),
      );
      expect(new Set(harness.handled.map(([, to]) => to)).size).to.equal(expectedRequests);
    }
    await harness.end();
  });

  it('write the newest value back to lagging owners before returning it', async () => {
    for (const isOwner of [true, false]) {
      const harness = await ReplicationHarness.of(1, 'abcd');
      const recordKey = recordKeyOf('k', 0);
      const owners = [...harness.nodes.values()].filter((node) => node.owns(recordKey));
      const nonOwner = [...harness.nodes.values()].find(
        (node) => !node.owns(recordKey),
      ) as ReplicationTestNode;
      const [lagging, ...others] = owners as [ReplicationTestNode, ...ReplicationTestNode[]];
      for (const [timestamp, nodes] of [
        [1, owners],
        [2, others],
      ] as const) {
        for (const node of nodes) await node.mergeRecord(recordKey, written(timestamp));
      }
      const [seen] = await readAll(harness, isOwner ? lagging : nonOwner, [recordKey], 3);
      expect(seen?.bytes.toString()).to.equal('2');
      expect(await lagging.read(recordKey)).to.deep.equal(written(2));
      await harness.end();
    }
  });

  it('do not expose or repair a key of a transaction that is still replicating', async () => {
    const harness = await ReplicationHarness.of(1, 'abc');
    const recordKey = recordKeyOf('k', 0);
    const [a, b, c] = ['a', 'b', 'c'].map((name) => harness.node(name)) as [
      ReplicationTestNode,
      ReplicationTestNode,
      ReplicationTestNode,
    ];
    for (const node of [a, b, c]) await node.mergeRecord(recordKey, written(1));
    await a.mergeRecord(recordKey, written(2));
    const delivery = new Deferred<void>();
    a.deps.unreplicated.track([recordKey.id, recordKeyOf('l', 0).id], delivery);
    const readers = [a, b].map((node) => readAll(harness, node, [recordKey], 2));
    const [own, other] = readers.map((read) => read.then(([seen]) => seen?.bytes.toString()));
    expect(await harness.time.run(other as Promise<string>)).to.equal('1');
    expect(harness.handled.map(([, , kind]) => kind)).not.to.include(peerKinds.replicate);
    delivery.resolve();
    expect(await harness.time.run(own as Promise<string>)).to.equal('2');
    await harness.end();
  });

  it('fall back to a quorum read when a response is malformed', async () => {
    const harness = await ReplicationHarness.of(1, 'abc');
    const [reader, ...others] = [...harness.nodes.values()] as [
      ReplicationTestNode,
      ...ReplicationTestNode[],
    ];
    const recordKeys = [recordKeyOf('k', 0), recordKeyOf('l', 0)];
    for (const recordKey of recordKeys)
      for (const node of others) await node.mergeRecord(recordKey, written(1));
    for (const { handlers } of others) {
      handlers.set(peerKinds.compare, () =>
        Buffer.of(compareStatus.different, compareStatus.different, 200),
      );
    }
    const seen = await readAll(harness, reader, recordKeys, 2);
    expect(seen.map((one) => one?.bytes.toString())).to.deep.equal(['1', '1']);
    await harness.end();
  });

  it('end at the request timeout although each owner gets a full timeout', async () => {
    const harness = await ReplicationHarness.of(1, 'abc');
    const { deps } = harness.node('a');
    deps.ring.isOverdue = () => false;
    deps.transport.call = (_peer, _kind, _body, timeoutMs) => {
      const reply = new Deferred<Buffer>();
      deps.system.timers.after(timeoutMs, () => reply.reject(new PeerError('timeout')));
      return reply;
    };
    const recordKey = recordKeyOf('k', 0);
    await harness.node('a').mergeRecord(recordKey, written(1));
    let failure: Error | undefined;
    Promise.resolve(new DigestReads(deps).read(recordKey, 2)).catch((error) => {
      failure = error;
    });
    await harness.time.advance(deps.settings().timeoutMs + 50);
    expect(failure?.message).to.match(/^CLUSTERDOWN /);
    await harness.end();
  });

  it('try another owner when one goes down, and fail when fewer than R are reachable', async () => {
    const harness = await ReplicationHarness.of(1, 'abc');
    const recordKey = recordKeyOf('k', 0);
    const reads = new DigestReads(harness.node('a').deps);
    const read = reads.read(recordKey, 2);
    harness.down.add(nodeIdOf('b'));
    expect(await harness.time.run(Promise.resolve(read))).to.equal(undefined);
    harness.down.add(nodeIdOf('c'));
    const failed = await harness.time.run(
      Promise.resolve(reads.read(recordKey, 2)).then(
        () => undefined,
        (error: Error) => error.message,
      ),
    );
    expect(failed).to.equal('CLUSTERDOWN need 2 replicas, 1 reachable');
    await harness.end();
  });
});
