import { expect } from 'chai';
import { judgeHealth, totalTransfer } from '../../lib/cluster/status/health-core.ts';
import { reportOf, simulateRestarts } from './restarts.ts';
import { SimRing } from './sim-ring.ts';

async function startRing(nodes: number): Promise<SimRing> {
  const options = { nodes, machines: nodes + 1, directives: { partitions: '64' } };
  const ring = await new SimRing(1, options).bootstrap();
  await untilSafe(ring);
  return ring;
}

const verdictOf = async (ring: SimRing) => judgeHealth(await reportOf(ring, 0));

function untilSafe(ring: SimRing): Promise<void> {
  return ring.until(
    async () => (await verdictOf(ring)).restartBlockers.length === 0,
    60_000,
    'a restart is safe',
  );
}

describe('DYN.RING REPORT', () => {
  it('reports a hung member before gossip has noticed it', async () => {
    const ring = await startRing(3);
    ring.pause(2);
    const { nodes, partitions } = await reportOf(ring, 0);
    expect(nodes.map(({ state }) => state)).to.deep.equal(['up', 'up', 'unreachable']);
    expect(partitions).to.deep.equal({ total: 64, underReplicated: 64, unavailable: 0 });
  });

  it('reports a broken link between two other members', async () => {
    const ring = await startRing(3);
    ring.cut(1, 2);
    ring.cut(2, 1);
    await ring.time.advance(5000);
    expect((await verdictOf(ring)).problems).to.deep.equal([
      'n2 cannot reach 1 member',
      'n3 cannot reach 1 member',
    ]);
  });

  it('blocks restarts as soon as a member begins to shut down', async () => {
    const ring = await startRing(3);
    ring.at(2).running.markStopping();
    const verdict = verdictOf(ring);
    void ring.stop(1);
    expect((await verdict).restartBlockers).to.include.members([
      'n2 is not ready (stopping)',
      'n3 is not ready (stopping)',
    ]);
  });

  it('reports the current size of a member that nobody has asked for a while', async () => {
    const ring = await startRing(3);
    await ring.run(0, 'SET', 'key', 'v'.repeat(100_000));
    await ring.time.advance(6000);
    expect((await reportOf(ring, 0)).nodes[1]?.vitals?.storageBytes).to.be.above(100_000);
  });

  it("reports another member's transfer progress before it is saved", async () => {
    const ring = await startRing(3);
    for (let at = 0; at < 200; at += 1) await ring.run(0, 'SET', `key${at}`, 'v'.repeat(20_000));
    ring.crash(2, 'process');
    void ring.join(3, [0], 'n3');
    await ring.until(async () => (await reportOf(ring, 0)).isChanging, 60_000, 'the change begins');
    const seen = new Set<number>();
    for (
      let report = await reportOf(ring, 0);
      report.isChanging;
      report = await reportOf(ring, 0)
    ) {
      expect(totalTransfer(report).total).to.equal(64);
      seen.add(totalTransfer(report).done);
    }
    expect([...seen].filter((done) => done > 0 && done < 63)).not.to.deep.equal([]);
    await untilSafe(ring);
  });

  for (const seed of [1, 2, 3]) {
    it(`allows the next restart only when all owners have caught up (seed ${seed})`, async () => {
      expect((await simulateRestarts(seed)).failures).to.deep.equal([]);
    });
  }
});
