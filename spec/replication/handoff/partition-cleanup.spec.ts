import { expect } from 'chai';
import * as fc from 'fast-check';
import { peerKinds } from '../../../lib/cluster/transport/peer-messages.ts';
import type { Record } from '../../../lib/model/causal/record.ts';
import type { RecordKey } from '../../../lib/storage/records/record-key.ts';
import { smallRecord } from '../../model/causal/arbitraries.ts';
import { recordKeyOf } from '../../storage/replica/replica-harness.ts';
import {
  joinChange,
  nodeIdOf,
  ReplicationHarness,
  type ReplicationTestNode,
} from '../replication-harness.ts';

const nonEmptyRecord = smallRecord().filter(({ vv }) => vv.length > 0);
const recordKeys = Array.from({ length: 40 }, (_, index) => recordKeyOf(`k${index}`, index % 3));

async function populate(
  nodes: readonly ReplicationTestNode[],
  seed: number,
): Promise<Map<string, Record>> {
  const written = new Map<string, Record>();
  for (const [index, record] of (
    await fc.sample(nonEmptyRecord, { numRuns: recordKeys.length, seed })
  ).entries()) {
    const recordKey = recordKeys[index] as RecordKey;
    written.set(recordKey.id, record);
    for (const node of nodes) if (node.owns(recordKey)) await node.mergeRecord(recordKey, record);
  }
  return written;
}

describe('partition cleanup on a former owner', () => {
  it('drops records that the node no longer owns once all owners have them', async () => {
    const harness = await ReplicationHarness.of(1, 'abc');
    const nodes = ['a', 'b', 'c'].map((name) => harness.node(name));
    const written = await populate(nodes, 1);
    await harness.addNode('d');
    await harness.adopt(harness.next(joinChange('d')));
    await harness.until(() => harness.isStable());
    for (const node of harness.nodes.values()) {
      const stored = (await node.stored()).map(String).sort();
      const owned = recordKeys
        .filter((recordKey) => node.owns(recordKey))
        .map(({ storageKey }) => storageKey);
      expect(stored).to.deep.equal(owned.map(String).sort());
      for (const recordKey of recordKeys) {
        if (node.owns(recordKey))
          expect(await node.read(recordKey)).to.deep.equal(written.get(recordKey.id));
      }
    }
    await harness.end();
  });

  it('keeps an unowned record while one of its owners is down, and hands it off afterwards', async () => {
    const harness = await ReplicationHarness.of(2, 'abcd');
    await populate([...harness.nodes.values()], 2);
    const stray = recordKeys.find((recordKey) => !harness.node('a').owns(recordKey)) as RecordKey;
    const owner = ['b', 'c', 'd'].find((name) => harness.node(name).owns(stray)) ?? '';
    const others = ['b', 'c', 'd'].filter(
      (name) => name !== owner && harness.node(name).owns(stray),
    );
    const a = harness.node('a');
    const [record] = await fc.sample(
      nonEmptyRecord.filter(({ vv }) => vv.length > 3),
      { numRuns: 1, seed: 5 },
    );
    harness.down.add(nodeIdOf(owner));
    // A delayed write that no other node has.
    await a.mergeRecord(stray, record as Record);
    await harness.time.advance(70_000);
    expect((await a.read(stray)).vv).to.deep.equal(record?.vv);
    expect(a.offload.pending).to.equal(true);
    harness.down.delete(nodeIdOf(owner));
    await harness.until(() => !a.offload.pending);
    expect((await a.read(stray)).vv).to.deep.equal([]);
    for (const name of [owner, ...others]) {
      const held = await harness.node(name).read(stray);
      for (const { actor, timestamp } of record?.vv ?? []) {
        const seen = held.vv.find((dot) => dot.actor === actor)?.timestamp ?? 0;
        expect(seen).to.be.at.least(timestamp);
      }
    }
    await harness.end();
  });

  it('drops nothing during a layout change, even records that the node owns in neither layout', async () => {
    const harness = await ReplicationHarness.of(3, 'abcd');
    const nodes = ['a', 'b', 'c', 'd'].map((name) => harness.node(name));
    await populate(nodes, 3);
    const before = await Promise.all(nodes.map((node) => node.stored()));
    await harness.addNode('e');
    // One old owner has not adopted the layout, so the change cannot complete.
    await harness.adopt(harness.next(joinChange('e')), 'abce');
    const a = harness.node('a');
    const stray = recordKeys.find((recordKey) => !a.owns(recordKey)) as RecordKey;
    const [record] = await fc.sample(nonEmptyRecord, { numRuns: 1, seed: 6 });
    await a.mergeRecord(stray, record as Record);
    await harness.time.advance(70_000);
    expect(await a.stored()).to.deep.include(stray.storageKey);
    for (const [index, node] of nodes.entries()) {
      expect(await node.stored()).to.include.deep.members([...(before[index] ?? [])]);
    }
    await harness.end();
  });

  it('drops all records when the node leaves the ring', async () => {
    const harness = await ReplicationHarness.of(4, 'abcd');
    const written = await populate([...harness.nodes.values()], 4);
    await harness.adopt(harness.next({ kind: 'leave', id: nodeIdOf('d') }));
    await harness.until(() => harness.isStable());
    expect(await harness.node('d').stored()).to.deep.equal([]);
    for (const recordKey of recordKeys) {
      for (const name of ['a', 'b', 'c']) {
        expect(await harness.node(name).read(recordKey)).to.deep.equal(written.get(recordKey.id));
      }
    }
    await harness.end();
  });

  it('does not transfer records hidden by a flush', async () => {
    const harness = await ReplicationHarness.of(5, 'abc');
    const nodes = ['a', 'b', 'c'].map((name) => harness.node(name));
    await populate(nodes, 5);
    await harness.addNode('d');
    const d = harness.node('d');
    for (const { replicaHarness } of harness.nodes.values())
      await replicaHarness.run(replicaHarness.replica.flush([0, 1, 2], 1e9));
    await harness.adopt(harness.next(joinChange('d')));
    await harness.until(() => harness.isStable());
    expect(await d.stored()).to.deep.equal([]);
    const pushed = harness.handled.filter(([, , kind]) => kind === peerKinds.replicate);
    expect(pushed).to.deep.equal([]);
    await harness.end();
  });
});
