import { expect } from 'chai';
import { plainSibling, type Record } from '../../../lib/model/causal/record.ts';
import { timestampFromMs } from '../../../lib/model/causal/stamp-clock.ts';
import { winningSibling } from '../../../lib/model/causal/visible.ts';
import { placeOf } from '../../storage/replica/replica-rig.ts';
import { SmallWorld } from './small-world.ts';

function written(text: string): Record {
  const dot = { actor: 1, stamp: 1 };
  return { vv: [dot], siblings: [plainSibling(dot, Buffer.from(text))] };
}

describe('a read-modify-write', () => {
  it('replicates the value that it read to W nodes before returning an error that reveals it', async () => {
    const place = placeOf('k', 0);
    const update = { kind: 'increment', by: 1n } as const;
    for (const [text, told] of [
      ['text', 'ERR value is not an integer or out of range'],
      [`${2n ** 63n - 1n}`, 'ERR increment or decrement would overflow'],
    ] as const) {
      const world = await SmallWorld.of(1, 'abc');
      const { operations } = world.node('a');
      await world.node('a').absorb(place, written(text));
      const refusal = await world.time.run(
        Promise.resolve(operations.update(place, update, { w: 2, r: 2 }, undefined)).then(
          () => undefined,
          (error: Error) => error.message,
        ),
      );
      expect(refusal).to.equal(told);
      let holders = 0;
      for (const node of world.nodes.values()) {
        if ((await node.read(place)).siblings.length > 0) holders += 1;
      }
      expect(holders).to.be.at.least(2);
      await world.end();
    }
  });
});

describe('actors trimmed from a version vector', () => {
  const place = placeOf('k', 0);
  const past = [1, 2, 3].map((actor) => ({ actor, stamp: 1 }));
  const dot = { actor: 4, stamp: 1 };
  const record = { vv: [...past, dot], siblings: [plainSibling(dot, Buffer.from('1'))] };

  it('are not reintroduced by a write that reads them from another owner', async () => {
    const world = await SmallWorld.of(1, 'abc');
    for (const node of world.nodes.values()) await node.absorb(place, record);
    const { operations, rig } = world.node('a');
    await rig.run(rig.replica.maintenance.pruneActors(place, past, 1000));
    const update = { kind: 'increment', by: 1n } as const;
    await world.time.run(
      Promise.resolve(operations.update(place, update, { w: 2, r: 2 }, undefined)),
    );
    const { vv } = await world.node('a').read(place);
    expect(vv.filter(({ actor }) => actor < 4)).to.deep.equal([]);
    await world.end();
  });
});

describe('a plain SET', () => {
  it('supersedes an unseen value unless that value is newer by more than the clock skew', async () => {
    const place = placeOf('k', 0);
    const update = { kind: 'set', bytes: Buffer.from('mine'), expireAtMs: 0 } as const;
    for (const [laterMs, kept] of [
      [5, 'mine'],
      [50, 'theirs'],
    ] as const) {
      const world = await SmallWorld.of(1, 'abc');
      const dot = { actor: 1, stamp: timestampFromMs(world.time.wallMs + laterMs) + 1 };
      const record = { vv: [dot], siblings: [plainSibling(dot, Buffer.from('theirs'))] };
      for (const name of ['b', 'c']) await world.node(name).absorb(place, record);
      const { operations } = world.node('a');
      await world.time.run(
        Promise.resolve(operations.update(place, update, { w: 3, r: 1 }, undefined)),
      );
      const { siblings } = await world.wholeOf(place);
      expect(winningSibling(siblings)?.bytes.toString()).to.equal(kept);
      await world.end();
    }
  });

  it('skips the second round and returns UNCERTAIN if the coordinator has stalled', async () => {
    const place = placeOf('k', 0);
    const world = await SmallWorld.of(1, 'abc');
    const dot = { actor: 1, stamp: timestampFromMs(world.time.wallMs + 5) + 1 };
    const record = { vv: [dot], siblings: [plainSibling(dot, Buffer.from('theirs'))] };
    for (const name of ['b', 'c']) await world.node(name).absorb(place, record);
    const { operations, parts } = world.node('a');
    let hasStoodStill = false;
    const stalledSince = (): boolean => hasStoodStill;
    Object.assign(parts, { leadership: { ...parts.leadership, stalledSince } });
    const update = { kind: 'set', bytes: Buffer.from('mine'), expireAtMs: 0 } as const;
    const written = operations.update(place, update, { w: 3, r: 1 }, undefined);
    const told = Promise.resolve(written).catch((error: Error) => error.message);
    await world.time.advance(1);
    hasStoodStill = true;
    expect(await world.time.run(told)).to.match(/^UNCERTAIN /);
    const { siblings } = await world.wholeOf(place);
    expect(winningSibling(siblings)?.bytes.toString()).to.equal('theirs');
    await world.end();
  });
});

describe('plain writes to the same key', () => {
  it('execute in arrival order even when only the first has to wait', async () => {
    const place = placeOf('k', 0);
    const world = await SmallWorld.of(1, 'abc');
    const { operations, parts } = world.node('a');
    const set = (text: string) => {
      const update = { kind: 'set', bytes: Buffer.from(text), expireAtMs: 0 } as const;
      const written = operations.overwrite(place, update, 3);
      return written ?? operations.update(place, update, { w: 3, r: 1 }, undefined);
    };
    await world.time.run(Promise.resolve(set('in memory')));
    let isDisputed = true;
    Object.assign(parts.ring, { isDisputedFor: () => isDisputed });
    const first = set('first');
    await world.time.advance(10);
    isDisputed = false;
    parts.ring.notifyChange();
    await world.time.run(Promise.all([first, set('second')]));
    const { siblings } = await world.wholeOf(place);
    expect(winningSibling(siblings)?.bytes.toString()).to.equal('second');
    await world.end();
  });
});
