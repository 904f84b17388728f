import { expect } from 'chai';
import { RedisError } from '../../../lib/base/errors.ts';
import { winningSibling } from '../../../lib/model/causal/visible.ts';
import type { UpdateResult } from '../../../lib/replication/coordinator/common/coordinator.ts';
import { coordinatorKinds } from '../../../lib/replication/coordinator/common/peer-kinds.ts';
import { DigestReads } from '../../../lib/replication/coordinator/reads/digest-reads.ts';
import { RingCoordinator } from '../../../lib/replication/coordinator/ring-coordinator.ts';
import { idOf, SmallWorld } from './small-world.ts';

/** Few enough keys to fit within the throttle's initial concurrency limit. */
const keys = Array.from({ length: 30 }, (_, index) => Buffer.from(`k${index}`));

/** Starts a plain SET of every key on node a, all in the same tick. */
function setAll(world: SmallWorld): Promise<PromiseSettledResult<UpdateResult>[]> {
  const { parts, operations } = world.node('a');
  const here = new RingCoordinator(parts, operations, new DigestReads(parts), { isBatched: false });
  const set = { kind: 'set', bytes: Buffer.from('new'), expireAtMs: 0 } as const;
  const writes = keys.map(async (key) => here.update(0, key, set));
  return world.time.run(Promise.allSettled(writes));
}

function countOf(world: SmallWorld, kind: number): number {
  return world.handled.filter(([from, , handled]) => from === idOf('a') && handled === kind).length;
}

describe('batched forwarding', () => {
  it('sends one message per coordinator per tick and completes every write', async () => {
    const world = await SmallWorld.of(1, 'abc');
    const outcomes = await setAll(world);
    expect(outcomes.every(({ status }) => status === 'fulfilled')).to.equal(true);
    expect(countOf(world, coordinatorKinds.forwardAll)).to.equal(2);
    expect(countOf(world, coordinatorKinds.forward)).to.equal(0);
    const { locator } = world.node('a').parts;
    for (const key of keys) {
      const held = winningSibling((await world.wholeOf(locator.locate(0, key))).siblings);
      expect(held?.bytes.toString()).to.equal('new');
    }
    await world.end();
  });

  it('fails only the rejected writes of a batch', async () => {
    const world = await SmallWorld.of(1, 'abc');
    const refused = new Set<string>();
    for (const name of ['b', 'c']) {
      const { operations } = world.node(name);
      const overwrite = operations.overwrite.bind(operations);
      operations.overwrite = (place, value, w) => {
        if (place.hash32 % 3 > 0) return overwrite(place, value, w);
        refused.add(place.id);
        throw new RedisError('ERR not this one');
      };
    }
    const outcomes = await setAll(world);
    const { locator } = world.node('a').parts;
    const expected = keys.map((key) => refused.has(locator.locate(0, key).id));
    expect(outcomes.map(({ status }) => status === 'rejected')).to.deep.equal(expected);
    expect(refused.size).to.be.greaterThan(0);
    await world.end();
  });
});
