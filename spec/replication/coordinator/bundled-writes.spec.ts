import { expect } from 'chai';
import type { Record } from '../../../lib/model/causal/record.ts';
import { siblingKind } from '../../../lib/model/causal/record.ts';
import { type Timestamp, timestampFromMs } from '../../../lib/model/causal/stamp-clock.ts';
import { winningSibling } from '../../../lib/model/causal/visible.ts';
import type { UpdateResult } from '../../../lib/replication/coordinator/common/coordinator.ts';
import { coordinatorKinds } from '../../../lib/replication/coordinator/common/peer-kinds.ts';
import type { RecordKey } from '../../../lib/storage/records/place.ts';
import { placeOf } from '../../storage/replica/replica-rig.ts';
import { idOf, SmallWorld } from './small-world.ts';

/** Starts a SET of every key on node a, all in the same tick. */
function setAll(
  world: SmallWorld,
  places: readonly RecordKey[],
  value = 'new',
): Promise<readonly UpdateResult[]> {
  const bytes = Buffer.from(value);
  const { operations } = world.node('a');
  const set = { kind: 'set', bytes, expireAtMs: 0 } as const;
  return world.time.run(
    Promise.all(places.map((place) => operations.update(place, set, { w: 2, r: 2 }, undefined))),
  );
}

/** Returns a record written by another node whose clock is ahead. */
function writtenAt(stamp: Timestamp): Record {
  const dot = { actor: 7, stamp };
  const bytes = Buffer.from('ahead');
  return {
    vv: [dot],
    siblings: [{ dot, order: stamp, kind: siblingKind.value, expireAtMs: 0, bytes }],
  };
}

async function valuesOf(
  world: SmallWorld,
  place: RecordKey,
): Promise<readonly (string | undefined)[]> {
  const held: (string | undefined)[] = [];
  for (const node of world.nodes.values()) {
    held.push(winningSibling((await node.read(place)).siblings)?.bytes.toString());
  }
  return held;
}

describe('batched replication', () => {
  const places = Array.from({ length: 40 }, (_, index) => placeOf(`k${index}`, 0));

  it('sends one message per owner for all writes in a tick', async () => {
    const world = await SmallWorld.of(1, 'abc');
    await setAll(world, places);
    await world.time.advance(100);
    expect(world.handled).to.have.deep.members(
      ['b', 'c'].map((name) => [idOf('a'), idOf(name), coordinatorKinds.replicateAll]),
    );
    for (const place of places) {
      expect(await valuesOf(world, place)).to.deep.equal(['new', 'new', 'new']);
    }
    await world.end();
  });

  it('supersedes an unseen earlier write from a node whose clock is ahead', async () => {
    const world = await SmallWorld.of(1, 'abc');
    const [place] = places as [RecordKey];
    world.spreadMs = 600;
    const stamp = timestampFromMs(world.time.wallMs + 500);
    for (const name of ['b', 'c']) await world.node(name).absorb(place, writtenAt(stamp));
    await setAll(world, places);
    await world.time.advance(100);
    expect(world.node('a').parts.counts.secondRounds).to.equal(1);
    expect(await valuesOf(world, place)).to.deep.equal(['new', 'new', 'new']);
    await world.end();
  });

  it('counts a write as in flight until its second round completes', async () => {
    const world = await SmallWorld.of(1, 'abc');
    const place = placeOf('fast', 0);
    world.spreadMs = 600;
    const stamp = timestampFromMs(world.time.wallMs + 500);
    for (const name of ['b', 'c']) await world.node(name).absorb(place, writtenAt(stamp));
    const { operations, parts } = world.node('a');
    const set = { kind: 'set', bytes: Buffer.from('new'), expireAtMs: 0 } as const;
    const order: string[] = [];
    const written = Promise.resolve(operations.overwrite(place, set, 2));
    const answered = written.then(() => order.push('answered'));
    const isOver = parts.decisions.settled().then(() => order.push('over'));
    await world.time.run(Promise.all([answered, isOver]));
    expect([parts.counts.secondRounds, order]).to.deep.equal([1, ['answered', 'over']]);
    await world.end();
  });

  it('stores hints for an owner that stops responding, and delivers them later', async () => {
    const world = await SmallWorld.of(1, 'abcd');
    const written = setAll(world, places);
    world.down.add(idOf('b'));
    await written;
    await world.time.advance(100);
    world.down.delete(idOf('b'));
    const hints = (): number => {
      return [...world.nodes.values()].reduce((sum, { rig }) => sum + rig.hints.pending, 0);
    };
    expect(hints()).to.be.above(0);
    await world.until(() => hints() === 0);
    for (const place of places) {
      const owners = [...world.nodes.values()].filter((node) => node.owns(place));
      for (const owner of owners) {
        expect(winningSibling((await owner.read(place)).siblings)?.bytes.toString()).to.equal(
          'new',
        );
      }
    }
    await world.end();
  });
});
