import { expect } from 'chai';
import fc from 'fast-check';
import { mergeRecords, type Record } from '../../../lib/model/causal/record.ts';
import { coordinatorKinds } from '../../../lib/replication/coordinator/common/peer-kinds.ts';
import type { RecordKey } from '../../../lib/storage/records/place.ts';
import { closeRecord } from '../../model/causal/arbitraries.ts';
import { placeOf } from '../../storage/replica/replica-rig.ts';
import { idOf, join, SmallWorld } from '../coordinator/small-world.ts';

const full = closeRecord().filter(({ vv }) => vv.length > 0);
const [value] = fc.sample(
  full.filter(({ siblings }) => siblings.length > 1),
  { numRuns: 1, seed: 3 },
);
const record: Record = value ?? { vv: [], siblings: [] };

/** Stores each record on only W of its owners. */
async function writeSome(
  world: SmallWorld,
  records: readonly Record[],
): Promise<readonly RecordKey[]> {
  const places = records.map((_, index) => placeOf(`k${index % 20}`, index % 3));
  for (const [index, place] of places.entries()) {
    const owners = [...world.nodes.values()].filter((node) => node.owns(place));
    const skipped = owners.length > world.w ? index % owners.length : -1;
    for (const [at, owner] of owners.entries()) {
      if (at !== skipped) await owner.absorb(place, records[index] ?? record);
    }
  }
  return places;
}

describe('partition bootstrap', () => {
  it('gives a new owner every write that any old owner has', async () => {
    await fc.assert(
      fc.asyncProperty(
        fc.nat(1e6),
        fc.constantFrom('a', 'ab', 'abc', 'abcde'),
        fc.array(full, { minLength: 1, maxLength: 40 }),
        async (seed, names, records) => {
          const n = Math.min(3, names.length);
          const world = await SmallWorld.of(seed, names, { n: 3, w: Math.min(2, n) });
          const places = await writeSome(world, records);
          const wholes = new Map<string, Record>();
          for (const place of places) wholes.set(place.id, await world.wholeOf(place));
          await world.come('f');
          await world.adopt(world.next(join('f')));
          await world.until(() => world.isAtRest());
          const newcomer = world.node('f');
          expect(newcomer.topology.pending).to.deep.equal([]);
          for (const place of places) {
            const held = await newcomer.read(place);
            const whole = wholes.get(place.id);
            if (newcomer.owns(place)) expect(held).to.deep.equal(whole);
            else expect(held.vv).to.deep.equal([]);
            expect(await world.wholeOf(place)).to.deep.equal(whole);
          }
          await world.end();
        },
      ),
      { numRuns: 15 },
    );
  });

  it('waits until N - W + 1 old owners are available', async () => {
    const world = await SmallWorld.of(1, 'abc');
    await writeSome(world, [record]);
    await world.come('d');
    const layout = world.next(join('d'));
    world.down.add(idOf('a')).add(idOf('b'));
    await world.adopt(layout, 'cd');
    const { topology } = world.node('d');
    await world.time.advance(5000);
    expect(topology.pending).not.to.deep.equal([]);
    expect(topology.progress.complete).to.equal(1);
    // A node that comes back cannot serve as a source until it has adopted the new layout.
    world.down.delete(idOf('b'));
    await world.time.advance(5000);
    expect(topology.pending).not.to.deep.equal([]);
    await world.adopt(layout, 'b');
    await world.until(() => topology.pending.length === 0);
    const asked = world.handled.filter(([from, , kind]) => {
      return from === idOf('d') && kind === coordinatorKinds.transfer;
    });
    expect(new Set(asked.map(([, to]) => to))).to.deep.equal(new Set([idOf('b'), idOf('c')]));
    await world.end();
  });

  it('initially waits for every live old owner, since one may hold writes that the others lack', async () => {
    const world = await SmallWorld.of(2, 'abc');
    // The write reached W through a hint, so only this owner has it.
    const place = placeOf('sloppy');
    await world.node('c').absorb(place, record);
    await world.come('d');
    const layout = world.next(join('d'));
    await world.adopt(layout, 'abd');
    await world.time.advance(1000);
    expect(world.node('d').topology.pending).not.to.deep.equal([]);
    await world.adopt(layout, 'c');
    await world.until(() => world.node('d').topology.pending.length === 0);
    const held = await world.node('d').read(place);
    if (world.node('d').parts.ring.owns(2, place.slot)) expect(held).to.deep.equal(record);
    await world.end();
  });

  it('resumes a transfer at the same page after the source was briefly unreachable', async () => {
    const world = await SmallWorld.of(4, 'a', { n: 3, w: 1 });
    const old = world.node('a');
    const places = Array.from({ length: 1500 }, (_, index) => placeOf(`{one}${index}`));
    for (const place of places) await old.absorb(place, record);
    await world.come('d');
    await world.adopt(world.next(join('d')));
    const pages = (): number =>
      world.handled.filter(([, , kind]) => kind === coordinatorKinds.transfer).length;
    while (pages() < 8) await world.time.advance(1);
    expect(world.node('d').topology.pending).not.to.deep.equal([]);
    world.down.add(idOf('a'));
    await world.time.advance(2000);
    world.down.delete(idOf('a'));
    const { topology } = world.node('d');
    await world.until(() => topology.pending.length === 0);
    expect(pages()).to.be.within(12, 14);
    for (const place of places) expect(await world.node('d').read(place)).to.deep.equal(record);
    await world.end();
  });

  it('skips slots that an earlier source has already transferred', async () => {
    const pagesFor = async (count: number): Promise<number> => {
      const world = await SmallWorld.of(5, 'abc');
      for (let index = 0; index < count; index += 1) {
        const place = placeOf(`{one}${index}`);
        for (const node of world.nodes.values()) await node.absorb(place, record);
      }
      await world.come('d');
      await world.adopt(world.next(join('d')));
      await world.until(() => world.node('d').topology.pending.length === 0);
      await world.end();
      return world.handled.filter(([, , kind]) => kind === coordinatorKinds.transfer).length;
    };
    const rowsEach = 128;
    expect((await pagesFor(5 * rowsEach - 1)) - (await pagesFor(0))).to.equal(4);
  });

  it('copies unfinished partitions again after a disk write fails', async () => {
    const world = await SmallWorld.of(3, 'ab', { n: 3, w: 2 });
    const places = await writeSome(world, fc.sample(full, { numRuns: 30, seed: 3 }));
    await world.come('d');
    const { rig, topology } = world.node('d');
    await world.adopt(world.next(join('d')));
    rig.disk.failBatches = 1;
    await world.until(() => topology.pending.length === 0);
    for (const place of places) {
      const old = [await world.node('a').read(place), await world.node('b').read(place)] as const;
      expect(await world.node('d').read(place)).to.deep.equal(mergeRecords(...old));
    }
    await world.end();
  });
});
