import { expect } from 'chai';
import fc from 'fast-check';
import { type MaybePromise, noop, runWithCallbacks } from '../../../lib/base/later.ts';
import { type Record, removeSiblings } from '../../../lib/model/causal/record.ts';
import { MerkleTrees } from '../../../lib/replication/antientropy/hash-trees.ts';
import { LeafReader } from '../../../lib/replication/antientropy/leaf-reader.ts';
import { leafIndexOf, leavesPerSlot } from '../../../lib/replication/antientropy/leaves.ts';
import { removeFlushedRecords } from '../../../lib/storage/replica/flushed-records.ts';
import { placeOf, ReplicaRig, setting } from '../../storage/replica/replica-rig.ts';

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

async function take(rig: ReplicaRig, step: Step): Promise<void> {
  if (step.kind === 'advance') return rig.time.advance(step.byMs);
  if (step.kind === 'crash') return rig.crash();
  if (step.kind === 'recount') return rig.store.recount();
  if (step.kind === 'fail') {
    rig.disk.failBatches = 1;
    return;
  }
  runWithCallbacks(
    (): MaybePromise<unknown> => {
      if (step.kind === 'flush') return rig.replica.flush([step.db]);
      const place = placeOf(step.name, step.db);
      if (step.kind === 'set') return rig.replica.mutate(place, setting('v'));
      return rig.replica.mutate(place, ({ record }) => ({ record: deleted(record), result: 0 }));
    },
    noop,
    noop,
  );
}

/** Returns the record as DYN.DEL leaves it when the context covers all siblings. */
function deleted(record: Record): Record {
  return removeSiblings(record, record.vv);
}

const slots = new Set(names.map((key) => placeOf(key).slot));
const leaves = [...slots].flatMap((slot) =>
  Array.from({ length: leavesPerSlot }, (_, part) => slot * leavesPerSlot + part),
);

/** Returns the non-empty leaves in the slots of the test keys. */
function leavesOf(trees: MerkleTrees): string[] {
  return leaves.flatMap((leaf) => {
    const { low, high } = trees.leaf(leaf);
    return (low | high) === 0 ? [] : [`${leaf}: ${low} ${high}`];
  });
}

/** Rebuilds the trees with a full scan and returns their leaves. */
async function recounted(rig: ReplicaRig): Promise<string[]> {
  rig.store.recount();
  rig.trees.invalidate();
  while (!rig.trees.complete) await rig.time.advance(50);
  return leavesOf(rig.trees);
}

async function settled(rig: ReplicaRig): Promise<void> {
  await rig.time.advance(200);
  await rig.awaitFenceLifted();
  while (!rig.trees.complete || rig.store.state === 'checking') await rig.time.advance(50);
}

describe('Merkle trees', () => {
  it('match a full rebuild after any mix of writes, flushes, recounts, crashes and failed commits', async () => {
    const run = async (seed: number, steps: readonly Step[]): Promise<void> => {
      const rig = await ReplicaRig.started(seed);
      for (const step of steps) await take(rig, step);
      await settled(rig);
      const kept = leavesOf(rig.trees);
      expect(kept).to.deep.equal(await recounted(rig));
      await rig.end();
    };
    await fc.assert(fc.asyncProperty(fc.nat(), fc.array(step, { maxLength: 40 }), run), {
      numRuns: 150,
    });
  });

  it('have equal hashes for equal records, regardless of node-local metadata', async () => {
    const [here, there] = [await ReplicaRig.started(1), await ReplicaRig.started(2)];
    for (const key of names) {
      const record = await here.run(here.replica.mutate(placeOf(key), setting(key)));
      await there.run(there.replica.merge(placeOf(key), record));
    }
    expect(leavesOf(here.trees)).to.have.length.above(0).and.deep.equal(leavesOf(there.trees));
    const [key = ''] = names;
    const { slot } = placeOf(key);
    const root = here.trees.root(0, 16_384);
    await there.run(there.replica.mutate(placeOf(key), setting('more')));
    expect(there.trees.root(0, 16_384)).not.to.deep.equal(root);
    expect(there.trees.root(slot, slot + 1)).not.to.deep.equal(here.trees.root(slot, slot + 1));
    expect(there.trees.root(0, slot)).to.deep.equal(here.trees.root(0, slot));
    await Promise.all([here.end(), there.end()]);
  });

  it('exclude flushed records both before and after their space is reclaimed', async () => {
    const rig = await ReplicaRig.started(3);
    for (const key of names) await rig.run(rig.replica.mutate(placeOf(key), setting(key)));
    const empty = new MerkleTrees();
    await rig.run(rig.replica.flush([0]));
    expect(leavesOf(rig.trees)).to.deep.equal(leavesOf(empty));
    expect(await recounted(rig)).to.deep.equal([]);
    await rig.run(removeFlushedRecords(rig.replica, rig.store, false, () => false));
    expect(leavesOf(rig.trees)).to.deep.equal([]);
    await rig.end();
  });

  it('report a corrupt record when its slot is checked', async () => {
    const rig = await ReplicaRig.started(5);
    for (const key of names) await rig.run(rig.replica.mutate(placeOf(key), setting(key)));
    const reader = new LeafReader(rig.store, rig.replica, rig.trees, rig.time.system().clock);
    const place = placeOf(names[0] ?? '');
    expect(await rig.run(reader.checkSlot(place.slot))).to.deep.equal([]);
    expect(reader.correctedLeaves).to.equal(0);
    rig.disk.flipBit((key) => key.equals(place.storageKey));
    expect((await rig.run(reader.checkSlot(place.slot))).map(({ id }) => id)).to.deep.equal([
      place.id,
    ]);
    expect(reader.correctedLeaves).to.equal(1);
    await rig.end();
  });

  it('correct the leaf hash after a corrupt record is repaired', async () => {
    const rig = await ReplicaRig.started(4);
    const place = placeOf(names[0] ?? '');
    const record = await rig.run(rig.replica.mutate(place, setting('milk')));
    await rig.time.advance(50);
    const before = leavesOf(rig.trees);
    rig.disk.flipBit((key) => key.equals(place.storageKey));
    rig.replica.rows.clearCache();
    await rig.run(rig.replica.merge(place, record));
    expect(leavesOf(rig.trees)).not.to.deep.equal(before);
    const reader = new LeafReader(rig.store, rig.replica, rig.trees, rig.time.system().clock);
    const { entries } = await rig.run(reader.read(leafIndexOf(place.slot, place.hash32)));
    expect(entries).to.have.length(1);
    expect(reader.correctedLeaves).to.equal(1);
    expect(leavesOf(rig.trees)).to.deep.equal(before);
    await rig.end();
  });
});
