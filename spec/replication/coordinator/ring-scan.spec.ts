import { expect } from 'chai';
import {
  emptyRecord,
  putSibling,
  type Record,
  removeSiblings,
} from '../../../lib/model/causal/record.ts';
import { countRingKeys, scanRing } from '../../../lib/replication/coordinator/ring-scan.ts';
import { parseDataKey } from '../../../lib/storage/engine/keys.ts';
import type { RecordKey } from '../../../lib/storage/records/place.ts';
import { siblingOf } from '../../model/causal/arbitraries.ts';
import { placeOf } from '../../storage/replica/replica-rig.ts';
import { join, SmallWorld } from './small-world.ts';

const places = Array.from({ length: 30 }, (_, index) => placeOf(`k${index}`));
const nameOf = ({ storageKey }: RecordKey): string => String(parseDataKey(storageKey).key);
const value: Record = putSibling(emptyRecord, [], siblingOf({ actor: 1, stamp: 5 }));

async function shown(world: SmallWorld, name: string): Promise<readonly string[]> {
  const { parts } = world.node(name);
  const keys: string[] = [];
  let from = 0;
  do {
    const page = await world.time.run(scanRing(parts, { db: 0, from, count: 4 }));
    keys.push(...page.keys.map(String));
    from = Number(page.cursor);
  } while (from !== 0);
  return keys.sort();
}

describe('ring-wide SCAN', () => {
  it('returns all keys before, during and after a layout change', async () => {
    const world = await SmallWorld.of(1, 'abc', { n: 2, w: 2 });
    for (const place of places) {
      for (const node of world.nodes.values()) {
        if (node.owns(place)) await node.absorb(place, value);
      }
    }
    const expected = places.map(nameOf).sort();
    const looked: number[] = [];
    const look = async (): Promise<void> => {
      for (const { name, parts } of world.nodes.values()) {
        expect(await shown(world, name)).to.deep.equal(expected);
        looked.push(parts.ring.layouts.length);
      }
    };
    await look();
    await world.come('d');
    const layout = world.next(join('d'));
    await world.adopt(layout, 'abd');
    for (let round = 0; round < 10; round += 1) {
      await look();
      await world.time.advance(37);
      if (round === 4) await world.adopt(layout);
    }
    await world.until(() => world.isAtRest());
    await look();
    expect(new Set(looked)).to.deep.equal(new Set([1, 2]));
    const counts = await world.time.run(countRingKeys(world.node('d').parts, 0));
    expect(counts).to.include({ keys: places.length, expires: 0 });
    await world.end();
  });

  it('ignores entries from a member that does not own the slot', async () => {
    const world = await SmallWorld.of(2, 'abcd', { n: 2, w: 2 });
    const held = places.filter((place) => !world.node('a').owns(place));
    for (const place of held) {
      const deleted = removeSiblings(value, value.vv);
      for (const node of world.nodes.values()) {
        if (node.owns(place)) await node.absorb(place, deleted);
      }
      // A leftover record that the non-owner has not dropped, newer than anything on the owners.
      const wild = { ...siblingOf({ actor: 2, stamp: 9 }), kind: 1 as const, expireAtMs: 0 };
      await world.node('a').absorb(place, putSibling(emptyRecord, [], { ...wild, order: 9 }));
    }
    expect(await world.node('a').stored()).to.have.length(held.length);
    expect(await shown(world, 'a')).to.deep.equal([]);
    await world.end();
  });
});
