import { expect } from 'chai';
import fc from 'fast-check';
import { Deferred } from '../../../lib/base/later.ts';
import { plainSibling, type Record } from '../../../lib/model/causal/record.ts';
import { visibleSibling } from '../../../lib/model/causal/visible.ts';
import type { VisibleValue } from '../../../lib/model/strings/update.ts';
import { coordinatorKinds } from '../../../lib/replication/coordinator/common/peer-kinds.ts';
import { DigestReads } from '../../../lib/replication/coordinator/reads/digest-reads.ts';
import { compareStatus } from '../../../lib/replication/coordinator/reads/read-messages.ts';
import type { RecordKey } from '../../../lib/storage/records/place.ts';
import { closeRecord } from '../../model/causal/arbitraries.ts';
import { placeOf } from '../../storage/replica/replica-rig.ts';
import { idOf, type SmallNode, SmallWorld } from './small-world.ts';

const records = fc.array(
  closeRecord().filter(({ vv }) => vv.length > 0),
  { minLength: 1, maxLength: 30 },
);

/** Starts all reads in the same tick. */
function readAll(
  world: SmallWorld,
  { parts }: SmallNode,
  places: readonly RecordKey[],
  r: number,
): Promise<readonly (VisibleValue | undefined)[]> {
  const reads = new DigestReads(parts);
  return world.time.run(Promise.all(places.map((place) => reads.read(place, r))));
}

/** Returns the value that GET would return for `record`. */
function shown(record: Record, nowMs: number): VisibleValue | undefined {
  const winner = visibleSibling(record, nowMs);
  return winner && { bytes: winner.bytes, expireAtMs: winner.expireAtMs };
}

/** Returns a single-writer record whose value is its timestamp. */
function written(stamp: number): Record {
  const dot = { actor: 1, stamp };
  return { vv: [dot], siblings: [plainSibling(dot, Buffer.from(`${stamp}`))] };
}

function bare(seen: VisibleValue | undefined): VisibleValue | undefined {
  return seen && { bytes: seen.bytes, expireAtMs: seen.expireAtMs };
}

describe('digest reads', () => {
  it('return the merged value of R owners, whichever owner missed a write', async () => {
    await fc.assert(
      fc.asyncProperty(fc.nat(1e6), records, fc.nat(2), async (seed, written, missing) => {
        const world = await SmallWorld.of(seed, 'abcd');
        const places = written.map((_, index) => placeOf(`k${index % 12}`, index % 3));
        for (const [index, place] of places.entries()) {
          const owners = [...world.nodes.values()].filter((node) => node.owns(place));
          for (const [at, owner] of owners.entries()) {
            if (index % 4 !== 0 || at !== missing)
              await owner.absorb(place, written[index] as Record);
          }
        }
        const nowMs = world.time.system().clock.wallMs();
        for (const node of world.nodes.values()) {
          const wholes = await Promise.all(places.map((place) => world.wholeOf(place)));
          const seen = await readAll(world, node, places, 2);
          expect(seen.map(bare)).to.deep.equal(wholes.map((whole) => shown(whole, nowMs)));
        }
        await world.end();
      }),
      { numRuns: 40 },
    );
  });

  it('send one message per member for all reads in a tick', async () => {
    const world = await SmallWorld.of(1, 'abc');
    const places = Array.from({ length: 50 }, (_, index) => placeOf(`k${index}`, 0));
    for (const node of world.nodes.values()) {
      for (const place of places) {
        await node.absorb(place, { vv: [{ actor: 1, stamp: 1 }], siblings: [] });
      }
    }
    for (const [r, asked] of [
      [1, 0],
      [2, 2],
      [3, 2],
    ] as const) {
      world.handled.length = 0;
      await readAll(world, world.node('a'), places, r);
      expect(world.handled.map(([, , kind]) => kind)).to.deep.equal(
        Array.from({ length: asked }, () => coordinatorKinds.compare),
      );
      expect(new Set(world.handled.map(([, to]) => to)).size).to.equal(asked);
    }
    await world.end();
  });

  it('write the newest value back to lagging owners before returning it', async () => {
    for (const isOwner of [true, false]) {
      const world = await SmallWorld.of(1, 'abcd');
      const place = placeOf('k', 0);
      const owners = [...world.nodes.values()].filter((node) => node.owns(place));
      const none = [...world.nodes.values()].find((node) => !node.owns(place)) as SmallNode;
      const [late, ...others] = owners as [SmallNode, ...SmallNode[]];
      for (const [stamp, nodes] of [
        [1, owners],
        [2, others],
      ] as const) {
        for (const node of nodes) await node.absorb(place, written(stamp));
      }
      const [seen] = await readAll(world, isOwner ? late : none, [place], 3);
      expect(seen?.bytes.toString()).to.equal('2');
      expect(await late.read(place)).to.deep.equal(written(2));
      await world.end();
    }
  });

  it('do not expose or repair a key of a transaction that is still replicating', async () => {
    const world = await SmallWorld.of(1, 'abc');
    const place = placeOf('k', 0);
    const [a, b, c] = ['a', 'b', 'c'].map((name) => world.node(name)) as [
      SmallNode,
      SmallNode,
      SmallNode,
    ];
    for (const node of [a, b, c]) await node.absorb(place, written(1));
    await a.absorb(place, written(2));
    const delivery = new Deferred<void>();
    a.parts.unreplicated.track([place.id, placeOf('l', 0).id], delivery);
    const readers = [a, b].map((node) => readAll(world, node, [place], 2));
    const [own, other] = readers.map((read) => read.then(([seen]) => seen?.bytes.toString()));
    expect(await world.time.run(other as Promise<string>)).to.equal('1');
    expect(world.handled.map(([, , kind]) => kind)).not.to.include(coordinatorKinds.replicate);
    delivery.resolve();
    expect(await world.time.run(own as Promise<string>)).to.equal('2');
    await world.end();
  });

  it('fall back to a quorum read when a response is malformed', async () => {
    const world = await SmallWorld.of(1, 'abc');
    const [reader, ...others] = [...world.nodes.values()] as [SmallNode, ...SmallNode[]];
    const places = [placeOf('k', 0), placeOf('l', 0)];
    for (const place of places) for (const node of others) await node.absorb(place, written(1));
    for (const { handlers } of others) {
      handlers.set(coordinatorKinds.compare, () =>
        Buffer.of(compareStatus.different, compareStatus.different, 200),
      );
    }
    const seen = await readAll(world, reader, places, 2);
    expect(seen.map((one) => one?.bytes.toString())).to.deep.equal(['1', '1']);
    await world.end();
  });

  it('try another owner when one goes down, and fail when fewer than R are reachable', async () => {
    const world = await SmallWorld.of(1, 'abc');
    const place = placeOf('k', 0);
    const reads = new DigestReads(world.node('a').parts);
    const read = reads.read(place, 2);
    world.down.add(idOf('b'));
    expect(await world.time.run(Promise.resolve(read))).to.equal(undefined);
    world.down.add(idOf('c'));
    const failed = await world.time.run(
      Promise.resolve(reads.read(place, 2)).then(
        () => undefined,
        (error: Error) => error.message,
      ),
    );
    expect(failed).to.equal('CLUSTERDOWN need 2 replicas, 1 reachable');
    await world.end();
  });
});
