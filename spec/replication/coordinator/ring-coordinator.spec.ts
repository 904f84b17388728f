import { expect } from 'chai';
import { DigestReads } from '../../../lib/replication/coordinator/reads/digest-reads.ts';
import { RingCoordinator } from '../../../lib/replication/coordinator/ring-coordinator.ts';
import { ReplicationHarness, type ReplicationTestNode } from './replication-harness.ts';

const key = Buffer.from('k');
const set = { kind: 'set', bytes: Buffer.from('new'), expireAtMs: 0 } as const;
const increment = { kind: 'increment', by: 1n } as const;

describe('RingCoordinator', () => {
  for (const [description, update] of [
    ['a plain SET', set],
    ['an increment', increment],
  ] as const) {
    it(`delays ${description} while the coordinator is about to step down`, async () => {
      const harness = await ReplicationHarness.of(1, 'abc');
      const { slot } = harness.node('a').deps.locator.locate(0, key);
      const isCoordinator = ({ deps: { ring } }: ReplicationTestNode) =>
        ring.coordinatorOf(slot) === ring.self;
      const { deps, operations } = [...harness.nodes.values()].find(
        isCoordinator,
      ) as ReplicationTestNode;
      Object.assign(deps.leadership, { isChanging: true });
      const coordinator = new RingCoordinator(deps, operations, new DigestReads(deps), {
        isBatched: false,
      });
      const written = Promise.resolve(coordinator.update(0, key, update));
      await harness.time.advance(100);
      const recordKey = deps.locator.locate(0, key);
      expect((await harness.mergedRecord(recordKey)).siblings).to.have.length(0);
      Object.assign(deps.leadership, { isChanging: false });
      await harness.time.run(written);
      expect((await harness.mergedRecord(recordKey)).siblings).to.have.length(1);
      await harness.end();
    });
  }
});
