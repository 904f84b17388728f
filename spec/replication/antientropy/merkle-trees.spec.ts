import { expect } from 'chai';
import * as fc from 'fast-check';
import { type MaybePromise, noop, runWithCallbacks } from '../../../lib/base/maybe-promise.ts';
import { type Record, removeSiblings } from '../../../lib/model/causal/record.ts';
import { LeafReader } from '../../../lib/replication/antientropy/leaf-reader.ts';
import { leafIndexOf, leavesPerSlot } from '../../../lib/replication/antientropy/leaves.ts';
import { MerkleTrees } from '../../../lib/replication/antientropy/merkle-trees.ts';
import { removeFlushedRecords } from '../../../lib/storage/replica/flushed-records.ts';
import { ReplicaHarness, recordKeyOf, setMutation } from '../../storage/replica/replica-harness.ts';

const names = Array.from({ length: 12 }, (_, index) => `key ${index}`);
const name = fc.constantFrom(...names);
const db = fc.constantFrom(0, 0, 0, 1);

type Step =
  | { readonly kind: 'set' | 'delete'; readonly name: string; readonly db: number }
  | { readonly kind: 'flush'; readonly db: number }
  | { readonly kind: 'recount' }
  | { readonly kind: 'crash' }
  | { readonly kind: 'fail' }
  | { readonly kind: 'advance'; readonly byMs: number };

const step: fc.Arbitrary<Step> = fc.oneof(
  { weight: 12, arbitrary: fc.record({ kind: fc.constant('set' as const), name, db }) },
  { weight: 4, arbitrary: fc.record({ kind: fc.constant('delete' as const), name, db }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('flush' as const), db }) },
  {
    weight: 3,
    arbitrary: fc.record({ kind: fc.constantFrom('recount', 'recount', 'crash', 'fail') }),
  },
  {
    weight: 4,
    arbitrary: fc.record({ kind: fc.constant('advance' as const), byMs: fc.nat({ max: 20 }) }),
  },
) as fc.Arbitrary<Step>;

async function applyStep(harness: ReplicaHarness, step: Step): Promise<void> {
  if (step.kind === 'advance') return harness.time.advance(step.byMs);
  if (step.kind === 'crash') return harness.crash();
  if (step.kind === 'recount') return harness.store.recount();
  if (step.kind === 'fail') {
    harness.disk.failBatches = 1;
    return;
  }
  runWithCallbacks(
    (): MaybePromise<unknown> => {
      if (step.kind === 'flush') return harness.replica.flush([step.db]);
      const recordKey = recordKeyOf(step.name, step.db);
      if (step.kind === 'set') return harness.replica.mutate(recordKey, setMutation('v'));
      return harness.replica.mutate(recordKey, ({ record }) => ({
        record: deleted(record),
        result: 0,
      }));
    },
    noop,
    noop,
  );
}

/** Returns the record as DYN.DEL leaves it when the context covers all siblings. */
function deleted(record: Record): Record {
  return removeSiblings(record, record.vv);
}

const slots = new Set(names.map((key) => recordKeyOf(key).slot));
const leaves = [...slots].flatMap((slot) =>
  Array.from({ length: leavesPerSlot }, (_, part) => slot * leavesPerSlot + part),
);

/** Returns the non-empty leaves in the slots of the test keys. */
function nonEmptyLeaves(trees: MerkleTrees): string[] {
  return leaves.flatMap((leaf) => {
    const { low, high } = trees.leaf(leaf);
    return (low | high) === 0 ? [] : [`${leaf}: ${low} ${high}`];
  });
}

/** Rebuilds the trees with a full scan and returns their leaves. */
async function rebuildLeaves(harness: ReplicaHarness): Promise<string[]> {
  harness.store.recount();
  harness.trees.invalidate();
  while (!harness.trees.complete) await harness.time.advance(50);
  return nonEmptyLeaves(harness.trees);
}

async function waitUntilRecovered(harness: ReplicaHarness): Promise<void> {
  await harness.time.advance(200);
  await harness.awaitFenceLifted();
  while (!harness.trees.complete || harness.store.state === 'checking')
    await harness.time.advance(50);
}

describe('Merkle trees', () => {
  it('match a full rebuild after any mix of writes, flushes, recounts, crashes and failed commits', async () => {
    const run = async (seed: number, steps: readonly Step[]): Promise<void> => {
      const harness = await ReplicaHarness.started(seed);
      for (const step of steps) await applyStep(harness, step);
      await waitUntilRecovered(harness);
      const incremental = nonEmptyLeaves(harness.trees);
      expect(incremental).to.deep.equal(await rebuildLeaves(harness));
      await harness.end();
    };
    await fc.assert(fc.property(fc.nat(), fc.array(step, { maxLength: 40 }), run), {
      numRuns: 150,
    });
  });

  it('have equal hashes for equal records, regardless of node-local metadata', async () => {
    const [local, remote] = [await ReplicaHarness.started(1), await ReplicaHarness.started(2)];
    for (const key of names) {
      const record = await local.run(local.replica.mutate(recordKeyOf(key), setMutation(key)));
      await remote.run(remote.replica.merge(recordKeyOf(key), record));
    }
    expect(nonEmptyLeaves(local.trees))
      .to.have.length.above(0)
      .and.deep.equal(nonEmptyLeaves(remote.trees));
    const [key = ''] = names;
    const { slot } = recordKeyOf(key);
    const root = local.trees.root(0, 16_384);
    await remote.run(remote.replica.mutate(recordKeyOf(key), setMutation('more')));
    expect(remote.trees.root(0, 16_384)).not.to.deep.equal(root);
    expect(remote.trees.root(slot, slot + 1)).not.to.deep.equal(local.trees.root(slot, slot + 1));
    expect(remote.trees.root(0, slot)).to.deep.equal(local.trees.root(0, slot));
    await Promise.all([local.end(), remote.end()]);
  });

  it('exclude flushed records both before and after their space is reclaimed', async () => {
    const harness = await ReplicaHarness.started(3);
    for (const key of names)
      await harness.run(harness.replica.mutate(recordKeyOf(key), setMutation(key)));
    const empty = new MerkleTrees();
    await harness.run(harness.replica.flush([0]));
    expect(nonEmptyLeaves(harness.trees)).to.deep.equal(nonEmptyLeaves(empty));
    expect(await rebuildLeaves(harness)).to.deep.equal([]);
    await harness.run(removeFlushedRecords(harness.replica, harness.store, false, () => false));
    expect(nonEmptyLeaves(harness.trees)).to.deep.equal([]);
    await harness.end();
  });

  it('report a corrupt record when its slot is checked', async () => {
    const harness = await ReplicaHarness.started(5);
    for (const key of names)
      await harness.run(harness.replica.mutate(recordKeyOf(key), setMutation(key)));
    const reader = new LeafReader(
      harness.store,
      harness.replica,
      harness.trees,
      harness.time.system().clock,
    );
    const recordKey = recordKeyOf(names[0] ?? '');
    expect(await harness.run(reader.checkSlot(recordKey.slot))).to.deep.equal([]);
    expect(reader.correctedLeaves).to.equal(0);
    harness.disk.flipBit((key) => key.equals(recordKey.storageKey));
    expect((await harness.run(reader.checkSlot(recordKey.slot))).map(({ id }) => id)).to.deep.equal(
      [recordKey.id],
    );
    expect(reader.correctedLeaves).to.equal(1);
    await harness.end();
  });

  it('check a slot without a snapshot unless it differs from its leaves', async () => {
    const harness = await ReplicaHarness.started(6);
    const { replica, store, time, trees } = harness;
    const recordKey = recordKeyOf(names[0] ?? '');
    await harness.run(replica.mutate(recordKey, setMutation('milk')));
    const before = nonEmptyLeaves(trees);
    const snapshot = store.snapshot.bind(store);
    let snapshots = 0;
    store.snapshot = () => {
      snapshots += 1;
      return snapshot();
    };
    const reader = new LeafReader(store, replica, trees, time.system().clock);
    await harness.run(reader.checkSlot(recordKey.slot));
    expect(snapshots).to.equal(0);
    trees.correct(recordKey.slot * leavesPerSlot, { low: 1, high: 0 });
    await harness.run(reader.checkSlot(recordKey.slot));
    expect(snapshots).to.equal(1);
    expect(nonEmptyLeaves(trees)).to.deep.equal(before);
    await harness.end();
  });

  it('correct the leaf hash after a corrupt record is repaired', async () => {
    const harness = await ReplicaHarness.started(4);
    const recordKey = recordKeyOf(names[0] ?? '');
    const record = await harness.run(harness.replica.mutate(recordKey, setMutation('milk')));
    await harness.time.advance(50);
    const before = nonEmptyLeaves(harness.trees);
    harness.disk.flipBit((key) => key.equals(recordKey.storageKey));
    harness.replica.rows.clearCache();
    await harness.run(harness.replica.merge(recordKey, record));
    expect(nonEmptyLeaves(harness.trees)).not.to.deep.equal(before);
    const reader = new LeafReader(
      harness.store,
      harness.replica,
      harness.trees,
      harness.time.system().clock,
    );
    const leaf = await harness.run(reader.readSmall(leafIndexOf(recordKey.slot, recordKey.hash32)));
    expect(leaf?.entries).to.have.length(1);
    expect(reader.correctedLeaves).to.equal(1);
    expect(nonEmptyLeaves(harness.trees)).to.deep.equal(before);
    await harness.end();
  });
});
