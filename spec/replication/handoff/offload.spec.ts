import { expect } from 'chai';
import fc from 'fast-check';
import type { Record } from '../../../lib/model/causal/record.ts';
import { coordinatorKinds } from '../../../lib/replication/coordinator/common/peer-kinds.ts';
import type { RecordKey } from '../../../lib/storage/records/place.ts';
import { closeRecord } from '../../model/causal/arbitraries.ts';
import { placeOf } from '../../storage/replica/replica-rig.ts';
import { idOf, join, type SmallNode, SmallWorld } from '../coordinator/small-world.ts';

const full = closeRecord().filter(({ vv }) => vv.length > 0);
const places = Array.from({ length: 40 }, (_, index) => placeOf(`k${index}`, index % 3));

async function spread(nodes: readonly SmallNode[], seed: number): Promise<Map<string, Record>> {
  const written = new Map<string, Record>();
  for (const [index, record] of fc.sample(full, { numRuns: places.length, seed }).entries()) {
    const place = places[index] as RecordKey;
    written.set(place.id, record);
    for (const node of nodes) if (node.owns(place)) await node.absorb(place, record);
  }
  return written;
}

describe('partition cleanup on a former owner', () => {
  it('drops records that the node no longer owns once all owners have them', async () => {
    const world = await SmallWorld.of(1, 'abc');
    const nodes = ['a', 'b', 'c'].map((name) => world.node(name));
    const written = await spread(nodes, 1);
    await world.come('d');
    await world.adopt(world.next(join('d')));
    await world.until(() => world.isAtRest());
    for (const node of world.nodes.values()) {
      const stored = (await node.stored()).map(String).sort();
      const owned = places.filter((place) => node.owns(place)).map(({ storageKey }) => storageKey);
      expect(stored).to.deep.equal(owned.map(String).sort());
      for (const place of places) {
        if (node.owns(place)) expect(await node.read(place)).to.deep.equal(written.get(place.id));
      }
    }
    await world.end();
  });

  it('keeps an unowned record while one of its owners is down, and hands it off afterwards', async () => {
    const world = await SmallWorld.of(2, 'abcd');
    await spread([...world.nodes.values()], 2);
    const stray = places.find((place) => !world.node('a').owns(place)) as RecordKey;
    const owner = ['b', 'c', 'd'].find((name) => world.node(name).owns(stray)) ?? '';
    const others = ['b', 'c', 'd'].filter((name) => name !== owner && world.node(name).owns(stray));
    const a = world.node('a');
    const [record] = fc.sample(
      full.filter(({ vv }) => vv.length > 3),
      { numRuns: 1, seed: 5 },
    );
    world.down.add(idOf(owner));
    // A delayed write that no other node has.
    await a.absorb(stray, record as Record);
    await world.time.advance(70_000);
    expect((await a.read(stray)).vv).to.deep.equal(record?.vv);
    expect(a.offload.pending).to.equal(true);
    world.down.delete(idOf(owner));
    await world.until(() => !a.offload.pending);
    expect((await a.read(stray)).vv).to.deep.equal([]);
    for (const name of [owner, ...others]) {
      const held = await world.node(name).read(stray);
      for (const { actor, stamp } of record?.vv ?? []) {
        const seen = held.vv.find((dot) => dot.actor === actor)?.stamp ?? 0;
        expect(seen).to.be.at.least(stamp);
      }
    }
    await world.end();
  });

  it('drops nothing during a layout change, even records that the node owns in neither layout', async () => {
    const world = await SmallWorld.of(3, 'abcd');
    const nodes = ['a', 'b', 'c', 'd'].map((name) => world.node(name));
    await spread(nodes, 3);
    const before = await Promise.all(nodes.map((node) => node.stored()));
    await world.come('e');
    // One old owner has not adopted the layout, so the change cannot complete.
    await world.adopt(world.next(join('e')), 'abce');
    const a = world.node('a');
    const stray = places.find((place) => !a.owns(place)) as RecordKey;
    const [record] = fc.sample(full, { numRuns: 1, seed: 6 });
    await a.absorb(stray, record as Record);
    await world.time.advance(70_000);
    expect(await a.stored()).to.deep.include(stray.storageKey);
    for (const [index, node] of nodes.entries()) {
      expect(await node.stored()).to.include.deep.members([...(before[index] ?? [])]);
    }
    await world.end();
  });

  it('drops all records when the node leaves the ring', async () => {
    const world = await SmallWorld.of(4, 'abcd');
    const written = await spread([...world.nodes.values()], 4);
    await world.adopt(world.next({ kind: 'leave', id: idOf('d') }));
    await world.until(() => world.isAtRest());
    expect(await world.node('d').stored()).to.deep.equal([]);
    for (const place of places) {
      for (const name of ['a', 'b', 'c']) {
        expect(await world.node(name).read(place)).to.deep.equal(written.get(place.id));
      }
    }
    await world.end();
  });

  it('does not transfer records hidden by a flush', async () => {
    const world = await SmallWorld.of(5, 'abc');
    const nodes = ['a', 'b', 'c'].map((name) => world.node(name));
    await spread(nodes, 5);
    await world.come('d');
    const d = world.node('d');
    for (const { rig } of world.nodes.values()) await rig.run(rig.replica.flush([0, 1, 2], 1e9));
    await world.adopt(world.next(join('d')));
    await world.until(() => world.isAtRest());
    expect(await d.stored()).to.deep.equal([]);
    const pushed = world.handled.filter(([, , kind]) => kind === coordinatorKinds.replicate);
    expect(pushed).to.deep.equal([]);
    await world.end();
  });
});
