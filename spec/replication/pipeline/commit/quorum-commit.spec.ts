import { expect } from 'chai';
import { peerKinds } from '../../../../lib/cluster/transport/peer-messages.ts';
import { type Timestamp, timestampFromMs } from '../../../../lib/model/causal/hybrid-clock.ts';
import type { Record } from '../../../../lib/model/causal/record.ts';
import { siblingKind } from '../../../../lib/model/causal/record.ts';
import { winningSibling } from '../../../../lib/model/causal/visibility.ts';
import type { UpdateResult } from '../../../../lib/replication/operations/coordinator.ts';
import type { RecordKey } from '../../../../lib/storage/records/record-key.ts';
import { recordKeyOf } from '../../../storage/replica/replica-harness.ts';
import { nodeIdOf, ReplicationHarness } from '../../replication-harness.ts';
import { executeOn, ownersOf } from '../pipeline-harness.ts';

/** Starts a SET of every key on node a, all in the same tick. */
function setAll(
  harness: ReplicationHarness,
  recordKeys: readonly RecordKey[],
  value = 'new',
): Promise<readonly UpdateResult[]> {
  harness.isUnfenced = true;
  const bytes = Buffer.from(value);
  const set = { kind: 'set', bytes, expireAtMs: 0 } as const;
  return harness.time.run(
    Promise.all(recordKeys.map((recordKey) => executeOn(harness.node('a'), recordKey, set))),
  );
}

/** Returns a record written by another node whose clock is ahead. */
function writtenAt(timestamp: Timestamp): Record {
  const dot = { actor: 7, timestamp };
  const bytes = Buffer.from('ahead');
  return {
    vv: [dot],
    siblings: [{ dot, order: timestamp, kind: siblingKind.value, expireAtMs: 0, bytes }],
  };
}

async function valuesOf(
  harness: ReplicationHarness,
  recordKey: RecordKey,
): Promise<readonly (string | undefined)[]> {
  const held: (string | undefined)[] = [];
  for (const node of harness.nodes.values()) {
    held.push(winningSibling((await node.read(recordKey)).siblings)?.bytes.toString());
  }
  return held;
}

describe('batched replication', () => {
  const recordKeys = Array.from({ length: 40 }, (_, index) => recordKeyOf(`k${index}`, 0));

  it('sends one message per owner for all writes in a tick', async () => {
    const harness = await ReplicationHarness.of(1, 'abc');
    await setAll(harness, recordKeys);
    await harness.time.advance(100);
    expect(harness.handled).to.have.deep.members(
      ['b', 'c'].map((name) => [nodeIdOf('a'), nodeIdOf(name), peerKinds.commit]),
    );
    for (const recordKey of recordKeys) {
      expect(await valuesOf(harness, recordKey)).to.deep.equal(['new', 'new', 'new']);
    }
    await harness.end();
  });

  it('supersedes an unseen earlier write from a node whose clock is ahead', async () => {
    const harness = await ReplicationHarness.of(1, 'abc');
    const [recordKey] = recordKeys as [RecordKey];
    harness.skewMs = 600;
    const timestamp = timestampFromMs(harness.time.wallMs + 500);
    for (const name of ['b', 'c'])
      await harness.node(name).mergeRecord(recordKey, writtenAt(timestamp));
    await setAll(harness, recordKeys);
    await harness.time.advance(100);
    expect(harness.node('a').deps.counts.secondRounds).to.equal(1);
    expect(await valuesOf(harness, recordKey)).to.deep.equal(['new', 'new', 'new']);
    await harness.end();
  });

  it('counts a write as in flight until its second round completes', async () => {
    const harness = await ReplicationHarness.of(1, 'abc');
    const recordKey = recordKeyOf('fast', 0);
    harness.skewMs = 600;
    const timestamp = timestampFromMs(harness.time.wallMs + 500);
    const [{ operations, deps }, ...others] = ownersOf(harness, recordKey);
    for (const node of others) await node.mergeRecord(recordKey, writtenAt(timestamp));
    const set = { kind: 'set', bytes: Buffer.from('new'), expireAtMs: 0 } as const;
    const order: string[] = [];
    const written = Promise.resolve(operations.coordinator.update(0, recordKey.key, set));
    const answered = written.then(() => order.push('answered'));
    const drained = deps.decisions.settled().then(() => order.push('over'));
    await harness.time.run(Promise.all([answered, drained]));
    expect([deps.counts.secondRounds, order]).to.deep.equal([1, ['answered', 'over']]);
    await harness.end();
  });

  it('stores hints for an owner that stops responding, and delivers them later', async () => {
    const harness = await ReplicationHarness.of(1, 'abcd');
    const written = setAll(harness, recordKeys);
    harness.down.add(nodeIdOf('b'));
    await written;
    await harness.time.advance(100);
    harness.down.delete(nodeIdOf('b'));
    const hints = (): number => {
      return [...harness.nodes.values()].reduce(
        (sum, { replicaHarness }) => sum + replicaHarness.hints.pending,
        0,
      );
    };
    expect(hints()).to.be.above(0);
    await harness.until(() => hints() === 0);
    for (const recordKey of recordKeys) {
      const owners = [...harness.nodes.values()].filter((node) => node.owns(recordKey));
      for (const owner of owners) {
        expect(winningSibling((await owner.read(recordKey)).siblings)?.bytes.toString()).to.equal(
          'new',
        );
      }
    }
    await harness.end();
  });
});
