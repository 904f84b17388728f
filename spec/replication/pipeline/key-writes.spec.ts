import { expect } from 'chai';
import { timestampFromMs } from '../../../lib/model/causal/hybrid-clock.ts';
import { plainSibling, type Record } from '../../../lib/model/causal/record.ts';
import { winningSibling } from '../../../lib/model/causal/visibility.ts';
import { recordKeyOf } from '../../storage/replica/replica-harness.ts';
import { ReplicationHarness } from '../replication-harness.ts';
import { executeOn, ownersOf, setTo } from './pipeline-harness.ts';

function written(text: string): Record {
  const dot = { actor: 1, timestamp: 1 };
  return { vv: [dot], siblings: [plainSibling(dot, Buffer.from(text))] };
}

describe('a read-modify-write', () => {
  it('replicates the value that it read to W nodes before returning an error that reveals it', async () => {
    const recordKey = recordKeyOf('k', 0);
    const update = { kind: 'increment', by: 1n } as const;
    for (const [text, errorText] of [
      ['text', 'ERR value is not an integer or out of range'],
      [`${2n ** 63n - 1n}`, 'ERR increment or decrement would overflow'],
    ] as const) {
      const harness = await ReplicationHarness.of(1, 'abc');
      await harness.node('a').mergeRecord(recordKey, written(text));
      const refusal = await harness.time.run(
        executeOn(harness.node('a'), recordKey, update, { w: 2, r: 2 }).then(
          () => undefined,
          (error: Error) => error.message,
        ),
      );
      expect(refusal).to.equal(errorText);
      let holders = 0;
      for (const node of harness.nodes.values()) {
        if ((await node.read(recordKey)).siblings.length > 0) holders += 1;
      }
      expect(holders).to.be.at.least(2);
      await harness.end();
    }
  });
});

describe('actors trimmed from a version vector', () => {
  const recordKey = recordKeyOf('k', 0);
  const trimmed = [1, 2, 3].map((actor) => ({ actor, timestamp: 1 }));
  const dot = { actor: 4, timestamp: 1 };
  const record = { vv: [...trimmed, dot], siblings: [plainSibling(dot, Buffer.from('1'))] };

  it('are not reintroduced by a write that reads them from another owner', async () => {
    const harness = await ReplicationHarness.of(1, 'abc');
    for (const node of harness.nodes.values()) await node.mergeRecord(recordKey, record);
    const { replicaHarness } = harness.node('a');
    await replicaHarness.run(
      replicaHarness.replica.maintenance.pruneActors(recordKey, trimmed, 1000),
    );
    const update = { kind: 'increment', by: 1n } as const;
    await harness.time.run(executeOn(harness.node('a'), recordKey, update, { w: 2, r: 2 }));
    const { vv } = await harness.node('a').read(recordKey);
    expect(vv.filter(({ actor }) => actor < 4)).to.deep.equal([]);
    await harness.end();
  });
});

describe('a plain SET', () => {
  it('supersedes an unseen value unless that value is newer by more than the clock skew', async () => {
    const recordKey = recordKeyOf('k', 0);
    const update = { kind: 'set', bytes: Buffer.from('mine'), expireAtMs: 0 } as const;
    for (const [laterMs, expected] of [
      [5, 'mine'],
      [50, 'theirs'],
    ] as const) {
      const harness = await ReplicationHarness.of(1, 'abc');
      harness.isUnfenced = true;
      const dot = { actor: 1, timestamp: timestampFromMs(harness.time.wallMs + laterMs) + 1 };
      const record = { vv: [dot], siblings: [plainSibling(dot, Buffer.from('theirs'))] };
      for (const name of ['b', 'c']) await harness.node(name).mergeRecord(recordKey, record);
      await harness.time.run(executeOn(harness.node('a'), recordKey, update, { w: 3, r: 1 }));
      const { siblings } = await harness.mergedRecord(recordKey);
      expect(winningSibling(siblings)?.bytes.toString()).to.equal(expected);
      await harness.end();
    }
  });

  it('skips the second round and returns UNCERTAIN if the coordinator has stalled', async () => {
    const recordKey = recordKeyOf('k', 0);
    const harness = await ReplicationHarness.of(1, 'abc');
    harness.isUnfenced = true;
    const dot = { actor: 1, timestamp: timestampFromMs(harness.time.wallMs + 5) + 1 };
    const record = { vv: [dot], siblings: [plainSibling(dot, Buffer.from('theirs'))] };
    for (const name of ['b', 'c']) await harness.node(name).mergeRecord(recordKey, record);
    const { deps } = harness.node('a');
    let hasStalled = false;
    const stalledSince = (): boolean => hasStalled;
    Object.assign(deps.leadership, { stalledSince });
    const update = { kind: 'set', bytes: Buffer.from('mine'), expireAtMs: 0 } as const;
    const written = executeOn(harness.node('a'), recordKey, update, { w: 3, r: 1 });
    const errorText = Promise.resolve(written).catch((error: Error) => error.message);
    await harness.time.advance(1);
    hasStalled = true;
    expect(await harness.time.run(errorText)).to.match(/^UNCERTAIN /);
    const { siblings } = await harness.mergedRecord(recordKey);
    expect(winningSibling(siblings)?.bytes.toString()).to.equal('theirs');
    await harness.end();
  });
});

describe('plain writes to the same key', () => {
  it('execute in arrival order even when only the first has to wait', async () => {
    const recordKey = recordKeyOf('k', 0);
    const harness = await ReplicationHarness.of(1, 'abc');
    const [{ operations, deps }] = ownersOf(harness, recordKey);
    const set = (text: string) =>
      operations.coordinator.update(0, recordKey.key, setTo(text), { w: 3 });
    await harness.time.run(Promise.resolve(set('in memory')));
    let isDisputed = true;
    Object.assign(deps.ring, { isDisputedFor: () => isDisputed });
    const first = set('first');
    await harness.time.advance(10);
    isDisputed = false;
    deps.ring.notifyChange();
    await harness.time.run(Promise.all([first, set('second')]));
    const { siblings } = await harness.mergedRecord(recordKey);
    expect(winningSibling(siblings)?.bytes.toString()).to.equal('second');
    await harness.end();
  });
});
