import { expect } from 'chai';
import * as fc from 'fast-check';
import type { Record } from '../../../lib/model/causal/record.ts';
import type { MembershipChange } from '../../../lib/model/ring/layout-changes.ts';
import type { RecordKey } from '../../../lib/storage/records/record-key.ts';
import type { HintKind } from '../../../lib/storage/records/record-state.ts';
import { smallRecord } from '../../model/causal/arbitraries.ts';
import { recordKeyOf } from '../../storage/replica/replica-harness.ts';
import { joinChange, nodeIdOf, ReplicationHarness } from '../replication-harness.ts';

const recordKeys = Array.from({ length: 30 }, (_, index) => recordKeyOf(`k${index}`, index % 3));
const records = await fc.sample(
  smallRecord().filter(({ vv }) => vv.length > 0),
  { numRuns: recordKeys.length, seed: 9 },
);
const recordOf = (recordKey: RecordKey): Record => records[recordKeys.indexOf(recordKey)] as Record;
const kinds: readonly HintKind[] = ['load-bearing', 'courtesy'];

/** Stores a hint on `holder` for every test key that `target` owns. */
async function storeHints(
  harness: ReplicationHarness,
  holder: string,
  target: string,
): Promise<RecordKey[]> {
  const owned = recordKeys.filter((recordKey) => harness.node(target).owns(recordKey));
  const { replicaHarness } = harness.node(holder);
  for (const [index, recordKey] of owned.entries()) {
    const kind = kinds[index % 2] ?? 'courtesy';
    const bytes = Buffer.from(nodeIdOf(target), 'hex');
    await replicaHarness.run(replicaHarness.hints.put(bytes, recordKey, recordOf(recordKey), kind));
  }
  expect(owned).not.to.deep.equal([]);
  return owned;
}

async function expectOnAllOwners(
  harness: ReplicationHarness,
  hinted: readonly RecordKey[],
): Promise<void> {
  for (const recordKey of hinted) {
    for (const node of harness.nodes.values()) {
      if (harness.down.has(node.id) || !node.owns(recordKey)) continue;
      expect(await node.read(recordKey), node.name).to.deep.equal(recordOf(recordKey));
    }
  }
}

describe('hinted handoff', () => {
  it('delivers a hint only to its target while the target owns the key', async () => {
    const harness = await ReplicationHarness.of(1, 'abcd', { n: 2, w: 2 });
    harness.down.add(nodeIdOf('b'));
    const hinted = await storeHints(harness, 'a', 'b');
    const { hints } = harness.node('a').replicaHarness;
    await harness.time.advance(10_000);
    expect(hints.pending).to.equal(hinted.length);
    harness.down.delete(nodeIdOf('b'));
    await harness.until(() => hints.pending === 0);
    for (const recordKey of hinted) {
      for (const node of harness.nodes.values()) {
        const held = node.name === 'b' ? recordOf(recordKey).vv : [];
        expect((await node.read(recordKey)).vv, node.name).to.deep.equal(held);
      }
    }
    expect(harness.node('a').deps.counts.hintsDelivered).to.equal(hinted.length);
    await harness.end();
  });

  it('asks for admission after every few hints', async () => {
    const harness = await ReplicationHarness.of(1, 'abc');
    harness.down.add(nodeIdOf('b'));
    const hinted = await storeHints(harness, 'a', 'b');
    const { background, counts } = harness.node('a').deps;
    harness.down.delete(nodeIdOf('b'));
    const deliveredAtSlices = new Set<number>();
    background.slice = async () => {
      await new Promise<void>((resolve) => harness.time.timers().after(200, resolve));
      deliveredAtSlices.add(counts.hintsDelivered);
    };
    await harness.until(() => counts.hintsDelivered === hinted.length);
    expect([...deliveredAtSlices]).to.include.members([8, 16, 24]);
    await harness.end();
  });

  const changes: { readonly [event: string]: MembershipChange } = {
    'was removed': { kind: 'remove', id: nodeIdOf('b') },
    'has left': { kind: 'leave', id: nodeIdOf('b') },
  };
  for (const [event, change] of Object.entries(changes)) {
    it(`delivers hints to all owners when their target ${event}`, async () => {
      const harness = await ReplicationHarness.of(2, 'abcde');
      harness.down.add(nodeIdOf('b'));
      const hinted = await storeHints(harness, 'a', 'b');
      const layout = harness.next(change);
      await harness.adopt(layout, 'acde');
      if (change.kind === 'leave') {
        harness.down.delete(nodeIdOf('b'));
        await harness.adopt(layout, 'b');
      }
      const { hints } = harness.node('a').replicaHarness;
      await harness.until(() => hints.pending === 0);
      await harness.until(() => !harness.node('a').topology.isChanging);
      await expectOnAllOwners(harness, hinted);
      await harness.end();
    });
  }

  it('redirects hints to the current owners when their target no longer owns the key', async () => {
    const harness = await ReplicationHarness.of(3, 'abc', { n: 2, w: 2 });
    await harness.addNode('d');
    const before = recordKeys.filter((recordKey) => harness.node('b').owns(recordKey));
    await harness.adopt(harness.next(joinChange('d')));
    await harness.until(() => harness.isStable());
    const [late, ...lost] = before.filter((recordKey) => !harness.node('b').owns(recordKey)) as [
      RecordKey,
    ];
    expect(lost).not.to.deep.equal([]);
    harness.down.add(nodeIdOf('b'));
    const hinted = await storeHints(harness, 'a', 'b');
    const { replicaHarness } = harness.node('a');
    const storeHint = (recordKey: RecordKey): Promise<Record> => {
      const target = Buffer.from(nodeIdOf('b'), 'hex');
      return replicaHarness.run(
        replicaHarness.hints.put(target, recordKey, recordOf(recordKey), 'load-bearing'),
      );
    };
    for (const recordKey of lost) await storeHint(recordKey);
    await harness.until(() => replicaHarness.hints.pending === hinted.length);
    await expectOnAllOwners(harness, lost);
    // A stray hint stored after the search is found when its target comes back up.
    await storeHint(late);
    await harness.time.advance(20_000);
    expect(replicaHarness.hints.pending).to.equal(hinted.length + 1);
    harness.down.delete(nodeIdOf('b'));
    await harness.until(() => replicaHarness.hints.pending === 0);
    await expectOnAllOwners(harness, [late]);
    await harness.end();
  });

  it('delivers hints that a node holds for itself to all owners, including that node', async () => {
    const harness = await ReplicationHarness.of(5, 'abcd');
    const hinted = await storeHints(harness, 'a', 'a');
    const { hints } = harness.node('a').replicaHarness;
    await harness.until(() => hints.pending === 0);
    await expectOnAllOwners(harness, hinted);
    await harness.end();
  });

  it('keeps a redirected hint until every owner has received it', async () => {
    const harness = await ReplicationHarness.of(4, 'abcde');
    harness.down.add(nodeIdOf('b'));
    const hinted = await storeHints(harness, 'a', 'b');
    await harness.adopt(harness.next({ kind: 'remove', id: nodeIdOf('b') }), 'acde');
    await harness.until(() => !harness.node('a').topology.isChanging);
    harness.down.add(nodeIdOf('e'));
    const { hints } = harness.node('a').replicaHarness;
    await harness.time.advance(20_000);
    const waiting = hinted.filter((recordKey) => harness.node('e').owns(recordKey));
    expect(hints.pending).to.equal(waiting.length);
    harness.down.delete(nodeIdOf('e'));
    await harness.until(() => hints.pending === 0);
    await expectOnAllOwners(harness, hinted);
    await harness.end();
  });
});
