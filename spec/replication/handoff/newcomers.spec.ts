import { expect } from 'chai';
import { placeOf } from '../../storage/replica/replica-rig.ts';
import { idOf, join, SmallWorld } from '../coordinator/small-world.ts';

const needs = { w: 2, r: 2 };

describe('writes while nodes are joining', () => {
  it('complete without delay while the new members are still starting', async () => {
    const world = await SmallWorld.of(1, 'abc');
    const layout = world.next(join('d'), join('e'));
    for (const name of 'de') {
      await world.come(name);
      world.down.add(idOf(name));
    }
    const places = Array.from({ length: 40 }, (_, index) => placeOf(`k${index}`, 0));
    const write = async (text: string): Promise<void> => {
      const update = { kind: 'set', bytes: Buffer.from(text), expireAtMs: 0 } as const;
      for (const [index, place] of places.entries()) {
        const { operations } = world.node('abc'[index % 3] ?? 'a');
        const beganMs = world.time.nowMs;
        await world.time.run(Promise.resolve(operations.update(place, update, needs, undefined)));
        expect(world.time.nowMs - beganMs).to.be.below(20);
      }
    };
    await write('before');
    await world.adopt(layout, 'abc');
    await write('during');
    world.down.clear();
    await world.adopt(layout, 'de');
    await world.until(() => world.isAtRest());
    for (const place of places) {
      for (const node of world.nodes.values()) {
        const values = (await node.read(place)).siblings.map(({ bytes }) => String(bytes));
        expect(values).to.deep.equal(node.owns(place) ? ['during'] : []);
      }
    }
    await world.end();
  });
});
