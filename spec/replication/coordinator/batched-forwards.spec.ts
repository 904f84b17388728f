import { expect } from 'chai';
import { RedisError } from '../../../lib/base/errors.ts';
import { winningSibling } from '../../../lib/model/causal/visibility.ts';
import type { UpdateResult } from '../../../lib/replication/coordinator/common/coordinator.ts';
import { coordinatorKinds } from '../../../lib/replication/coordinator/common/peer-kinds.ts';
import { DigestReads } from '../../../lib/replication/coordinator/reads/digest-reads.ts';
import { RingCoordinator } from '../../../lib/replication/coordinator/ring-coordinator.ts';
import { nodeIdOf, ReplicationHarness } from './replication-harness.ts';

/** Few enough keys to fit within the throttle's initial concurrency limit. */
const keys = Array.from({ length: 30 }, (_, index) => Buffer.from(`k${index}`));

/** Starts a plain SET of every key on node a, all in the same tick. */
function setAll(harness: ReplicationHarness): Promise<PromiseSettledResult<UpdateResult>[]> {
  const { deps, operations } = harness.node('a');
  const coordinator = new RingCoordinator(deps, operations, new DigestReads(deps), {
    isBatched: false,
  });
  const set = { kind: 'set', bytes: Buffer.from('new'), expireAtMs: 0 } as const;
  const writes = keys.map(async (key) => coordinator.update(0, key, set));
  return harness.time.run(Promise.allSettled(writes));
}

function countRequests(harness: ReplicationHarness, kind: number): number {
  return harness.handled.filter(([from, , handled]) => from === nodeIdOf('a') && handled === kind)
    .length;
}

describe('batched forwarding', () => {
  it('sends one message per coordinator per tick and completes every write', async () => {
    const harness = await ReplicationHarness.of(1, 'abc');
    const outcomes = await setAll(harness);
    expect(outcomes.every(({ status }) => status === 'fulfilled')).to.equal(true);
    expect(countRequests(harness, coordinatorKinds.forwardAll)).to.equal(2);
    expect(countRequests(harness, coordinatorKinds.forward)).to.equal(0);
    const { locator } = harness.node('a').deps;
    for (const key of keys) {
      const held = winningSibling((await harness.mergedRecord(locator.locate(0, key))).siblings);
      expect(held?.bytes.toString()).to.equal('new');
    }
    await harness.end();
  });

  it('fails only the rejected writes of a batch', async () => {
    const harness = await ReplicationHarness.of(1, 'abc');
    const refused = new Set<string>();
    for (const name of ['b', 'c']) {
      const { operations } = harness.node(name);
      const overwrite = operations.overwrite.bind(operations);
      operations.overwrite = (recordKey, value, w) => {
        if (recordKey.hash32 % 3 > 0) return overwrite(recordKey, value, w);
        refused.add(recordKey.id);
        throw new RedisError('ERR not this one');
      };
    }
    const outcomes = await setAll(harness);
    const { locator } = harness.node('a').deps;
    const expected = keys.map((key) => refused.has(locator.locate(0, key).id));
    expect(outcomes.map(({ status }) => status === 'rejected')).to.deep.equal(expected);
    expect(refused.size).to.be.greaterThan(0);
    await harness.end();
  });
});
