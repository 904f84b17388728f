/**
 * Tests that gossip converges despite crashes, network partitions, process pauses and false
 * rumours.
 */

import { expect } from 'chai';
import { encodeBucketEntries, encodeRumour } from '../../../lib/cluster/gossip/gossip-messages.ts';
import { peerKinds } from '../../../lib/cluster/transport/peer-messages.ts';
import { createMemberEntry, GossipHarness, type GossipNode, testNodeId } from './gossip-harness.ts';

const minuteMs = 60_000;
/** Long enough for the startup grace period to end. */
const startMs = 8000;

async function startHarness(count: number, options: { seed?: number; hints?: boolean } = {}) {
  const harness = new GossipHarness({ count, ...options });
  harness.start();
  await harness.time.advance(startMs);
  expect(harness.changes).to.deep.equal([]);
  return harness;
}

/** True if all running nodes have the same member entries. */
function hasConverged(harness: GossipHarness): boolean {
  const views = harness.running.map(({ running }) =>
    [...running.entries()]
      .map(({ id, state, incarnation, info }) => `${id} ${state} ${incarnation} ${info.name}`)
      .sort()
      .join('\n'),
  );
  return new Set(views).size === 1;
}

function isAllAlive(harness: GossipHarness): boolean {
  return (
    hasConverged(harness) && harness.nodes.every((_, index) => harness.view(index) === 'alive')
  );
}

function refutations(harness: GossipHarness): readonly number[] {
  return harness.nodes.map(({ running }) => running.refuted);
}

function changesTo(harness: GossipHarness, state: string, index: number): number {
  return harness.changes.filter(
    ({ entry }) => entry.state === state && entry.id === testNodeId(index),
  ).length;
}

describe('gossip', () => {
  it('sends only probes while membership is stable', async () => {
    const harness = await startHarness(20);
    [harness.messages, harness.bytes] = [0, 0];
    await harness.time.advance(minuteMs);
    expect(harness.messages).to.equal(20 * 120 * 2);
    expect(harness.bytes / harness.messages).to.be.below(40);
    expect(harness.time.eventsPending).to.be.below(200);
  });

  for (const [how, hints, limitMs] of [
    ['detected by probes alone', false, 5000],
    ['reported by routing', true, 3500],
  ] as const) {
    it(`marks only the crashed node of 5 down (${how}) within ${limitMs / 1000} s`, async () => {
      for (let seed = 1; seed <= 5; seed += 1) {
        const harness = await startHarness(5, { seed, hints });
        harness.kill(harness.node(2));
        const tookMs = await harness.until(() => harness.view(2) === 'down', minuteMs);
        expect(tookMs).to.be.within(2000, limitMs);
        await harness.time.advance(minuteMs);
        for (const index of [0, 1, 3, 4]) {
          expect(harness.view(index).replace(/ ?unknown/, '')).to.equal('alive');
          expect(changesTo(harness, 'suspect', index)).to.equal(0);
        }
      }
    });
  }

  it('marks a paused node of 50 down for as long as it stays paused', async () => {
    const harness = await startHarness(50);
    harness.pause(harness.node(7));
    const others = harness.nodes.filter(({ index }) => index !== 7);
    const isDown = () => others.every((node) => node.stateOf(7) === 'down');
    expect(await harness.until(isDown, minuteMs)).to.be.below(15_000);
    await harness.time.advance(10 * minuteMs);
    expect(isDown()).to.equal(true);
    for (const { index } of others) expect(changesTo(harness, 'suspect', index)).to.equal(0);
  });

  it('marks a member down in rings of two or three, which are too small for confirmations', async () => {
    for (const count of [2, 3]) {
      const harness = await startHarness(count);
      harness.kill(harness.node(0));
      expect(await harness.until(() => harness.view(0) === 'down', minuteMs)).to.be.below(6000);
    }
  });

  it('spreads a change to all members within 3 s and reports it once on each', async () => {
    const harness = await startHarness(50);
    const info = { ...createMemberEntry(9).info, name: 'moved', host: '10.9.9.9' };
    harness.node(9).running.updateSelf({ info });
    const hasAll = () =>
      harness.nodes.every(({ running }) => running.entry(testNodeId(9))?.info.name === 'moved');
    expect(await harness.until(hasAll, minuteMs)).to.be.below(3000);
    expect(harness.changes).to.have.length(50);
    expect(harness.node(9).persisted.incarnation).to.equal(2 ** 20 + 1);
    [harness.messages] = [0];
    await harness.time.advance(minuteMs);
    expect(harness.messages, 'traffic returns to the idle rate').to.be.below(50 * 120 * 2 + 2000);
  });

  it('spreads a new member that only one node knows about', async () => {
    const harness = new GossipHarness({ count: 6 });
    harness.start(harness.nodes.slice(0, 5));
    await harness.time.advance(startMs);
    harness.node(5).boot(createMemberEntry(5), [createMemberEntry(0)]);
    harness.node(0).running.learn(createMemberEntry(5));
    expect(await harness.until(() => isAllAlive(harness), minuteMs)).to.be.below(5000);
  });

  it('uses digests to repair entries that rumours missed', async () => {
    const harness = new GossipHarness({ count: 10 });
    const known = harness.nodes.map(({ index }) => createMemberEntry(index));
    const updated = createMemberEntry(4, { incarnation: 2 ** 20 + 5, nonce: 77 });
    for (const node of harness.nodes) {
      const self = node.index === 4 ? updated : createMemberEntry(node.index);
      node.boot(self, node.index < 8 ? known : known.slice(0, 3));
    }
    expect(await harness.until(() => hasConverged(harness), minuteMs)).to.be.below(5000);
    expect([...harness.node(9).running.entries()]).to.have.length(10);
    expect(refutations(harness).every((count) => count === 0)).to.equal(true);
  });

  for (const [name, partitionMs, count] of [
    ['5 minutes', 5 * minuteMs, 10],
    ['2 hours', 120 * minuteMs, 4],
  ] as const) {
    it(`converges within 30 s after a partition of ${name}, with one refutation per node`, async () => {
      const harness = await startHarness(count, { hints: true });
      const halves = [harness.nodes.slice(0, count / 2), harness.nodes.slice(count / 2)] as const;
      harness.cut(...halves);
      await harness.time.advance(partitionMs);
      for (const node of halves[0]) {
        for (const other of halves[1]) {
          expect(node.stateOf(other.index)).to.equal('down');
          expect(other.stateOf(node.index)).to.equal('down');
        }
      }
      harness.heal(...halves);
      expect(await harness.until(() => isAllAlive(harness), 30_000)).to.be.below(30_000);
      await harness.time.advance(5 * minuteMs);
      expect(isAllAlive(harness)).to.equal(true);
      expect(refutations(harness)).to.deep.equal(harness.nodes.map(() => 1));
    });
  }

  it('converges after three-way partitions of 24 nodes, with at most one refutation each', async () => {
    for (const [seed, partitionMs] of [
      [1, 3000],
      [2, 8000],
      [3, 2 * minuteMs],
    ] as const) {
      const harness = await startHarness(24, { seed });
      const parts = [
        harness.nodes.slice(0, 4),
        harness.nodes.slice(4, 13),
        harness.nodes.slice(13),
      ];
      for (const part of parts) {
        harness.cut(
          part,
          harness.nodes.filter((node) => !part.includes(node)),
        );
      }
      await harness.time.advance(partitionMs);
      harness.heal(harness.nodes, harness.nodes);
      expect(await harness.until(() => isAllAlive(harness), 30_000)).to.be.below(30_000);
      await harness.time.advance(2 * minuteMs);
      expect(isAllAlive(harness)).to.equal(true);
      expect(Math.max(...refutations(harness))).to.be.at.most(1);
    }
  });

  it('detects a healed partition by probing when there is no reconnect event', async () => {
    const harness = await startHarness(10);
    harness.isMuted = (from, to) => from.index % 2 !== to.index % 2;
    await harness.time.advance(5 * minuteMs);
    expect(harness.node(0).stateOf(1)).to.equal('down');
    harness.isMuted = () => false;
    expect(await harness.until(() => isAllAlive(harness), 30_000)).to.be.below(30_000);
    await harness.time.advance(2 * minuteMs);
    expect(isAllAlive(harness)).to.equal(true);
    expect(refutations(harness)).to.deep.equal(harness.nodes.map(() => 1));
  });

  it('retains a member that pauses for 60 s, which recovers with one refutation', async () => {
    for (const hints of [false, true]) {
      const harness = await startHarness(10, { hints });
      const node = harness.node(3);
      harness.pause(node);
      await harness.time.advance(minuteMs);
      expect(harness.nodes.filter((other) => other.stateOf(3) === 'down')).to.have.length(9);
      harness.resume(node);
      expect(await harness.until(() => isAllAlive(harness), minuteMs)).to.be.below(10_000);
      await harness.time.advance(2 * minuteMs);
      expect(isAllAlive(harness)).to.equal(true);
      expect(node.running.refuted).to.equal(1);
      expect(accusedBy(harness, node)).to.deep.equal([]);
    }
  });

  /** Returns the members that this node has ever marked as not alive. */
  function accusedBy(harness: GossipHarness, node: GossipNode): readonly string[] {
    return harness.changes
      .filter(({ at, entry }) => at === node && entry.state !== 'alive' && entry.id !== node.id)
      .map(({ entry }) => `${entry.id} ${entry.state}`);
  }

  it('does not let a repeatedly stalling node accuse healthy members', async () => {
    const harness = await startHarness(10);
    const node = harness.node(0);
    for (const stallMs of [300, 700, 1100, 2000, 4000, 4900, 450, 5000]) {
      harness.pause(node);
      await harness.time.advance(stallMs);
      harness.resume(node);
      await harness.time.advance(1700);
    }
    expect(accusedBy(harness, node)).to.deep.equal([]);
    await harness.time.advance(minuteMs);
    expect(isAllAlive(harness)).to.equal(true);
    for (const { index } of harness.nodes.slice(1)) {
      expect(changesTo(harness, 'suspect', index)).to.equal(0);
    }
  });

  it('marks no member down at 10% message loss', async () => {
    const harness = await startHarness(20);
    harness.loss = 0.1;
    await harness.time.advance(10 * minuteMs);
    harness.loss = 0;
    await harness.time.advance(minuteMs);
    expect(harness.changes.filter(({ entry }) => entry.state === 'down')).to.deep.equal([]);
    expect(isAllAlive(harness)).to.equal(true);
  });

  it('lets a restarted node supersede its old entry without a refutation', async () => {
    const harness = await startHarness(5, { hints: true });
    const node = harness.node(1);
    harness.kill(node);
    await harness.until(() => harness.view(1) === 'down', minuteMs);
    harness.restart(node);
    expect(await harness.until(() => isAllAlive(harness), minuteMs)).to.be.below(3000);
    await harness.time.advance(minuteMs);
    expect(refutations(harness)).to.deep.equal([0, 0, 0, 0, 0]);
    expect(harness.node(0).running.entry(testNodeId(1))?.nonce).to.equal(1002);
  });

  it('supersedes its old entry when a node restarts with a lower incarnation', async () => {
    const harness = await startHarness(5);
    const node = harness.node(1);
    node.running.updateSelf({});
    node.running.updateSelf({});
    await harness.time.advance(3000);
    harness.kill(node);
    node.boot(createMemberEntry(1, { nonce: 50 }), node.disk);
    harness.heal([node], harness.nodes);
    await harness.time.advance(10_000);
    expect(isAllAlive(harness)).to.equal(true);
    expect(harness.node(0).running.entry(testNodeId(1))).to.deep.include({ nonce: 50 });
    expect(node.persisted.incarnation).to.be.above(2 ** 20 + 2);
  });

  it('keeps a departed member out despite stale rumours, until it rejoins', async () => {
    const harness = await startHarness(6);
    const stale = harness.node(5);
    harness.cut([stale], harness.nodes);
    harness.node(2).running.leave();
    await harness.time.advance(3000);
    harness.kill(harness.node(2));
    await harness.time.advance(minuteMs);
    harness.heal([stale], harness.nodes);
    expect(await harness.until(() => harness.view(2) === 'left', minuteMs)).to.be.below(30_000);
    await harness.time.advance(minuteMs);
    expect(harness.view(2)).to.equal('left');

    harness.restart(harness.node(2));
    expect(await harness.until(() => isAllAlive(harness), minuteMs)).to.be.below(5000);
  });

  it('ignores a stale alive entry in a table sync, and treats a down entry as suspect', async () => {
    const harness = await startHarness(5);
    harness.kill(harness.node(2));
    await harness.until(() => harness.view(2) === 'down', minuteMs);
    const [sender, receiver] = [harness.node(1), harness.node(0)];
    const send = (entry: ReturnType<typeof createMemberEntry>) => {
      const body = encodeBucketEntries([], [encodeRumour({ entry, accusers: [] })]);
      return sender.call(receiver.id, peerKinds.gossip, body, 1000);
    };
    await harness.time.run(send(createMemberEntry(2)));
    expect(receiver.stateOf(2)).to.equal('down');
    await harness.time.run(send(createMemberEntry(3, { state: 'down' })));
    expect(receiver.stateOf(3)).to.equal('suspect');
    await harness.time.advance(minuteMs);
    expect(harness.view(2)).to.equal('down');
    expect(harness.view(3).replace(' unknown', '')).to.equal('alive');
    expect(harness.node(3).running.refuted).to.equal(1);
    expect(changesTo(harness, 'down', 3)).to.equal(0);
  });

  it('purges a member 72 hours after it left and does not relearn it', async () => {
    const harness = await startHarness(4);
    const hoursMs = 60 * minuteMs;
    harness.node(3).running.leave();
    await harness.time.advance(2000);
    harness.kill(harness.node(3));
    await harness.time.advance(61 * minuteMs);
    expect(harness.view(3)).to.equal('left');
    for (const index of [0, 1]) harness.node(index).aheadMs = 72 * hoursMs;
    await harness.time.advance(61 * minuteMs);
    expect([0, 1, 2].map((index) => harness.node(index).stateOf(3))).to.deep.equal([
      undefined,
      undefined,
      'left',
    ]);
    harness.node(2).aheadMs = 72 * hoursMs;
    await harness.time.advance(61 * minuteMs);
    expect(harness.view(3)).to.equal('unknown');
  });

  it('reports both processes of a cloned data directory without endless refutations', async () => {
    const harness = await startHarness(5);
    const cloneNonces = [2, 3000];
    harness.node(0).running.learn({ ...createMemberEntry(1), cloneNonces });
    await harness.time.advance(3000);
    for (const { running } of harness.nodes) {
      expect(running.entry(testNodeId(1))?.cloneNonces).to.deep.equal(cloneNonces);
    }
    // The clone announces a higher incarnation. The original knows of the clone and does not
    // refute.
    harness
      .node(0)
      .running.learn({ ...createMemberEntry(1), incarnation: 2 ** 21, nonce: 3000, cloneNonces });
    await harness.time.advance(3000);
    expect(hasConverged(harness)).to.equal(true);
    expect(harness.node(1).running.entry(testNodeId(1))).to.deep.include({
      nonce: 3000,
      cloneNonces,
    });
    harness.node(0).running.learn({
      ...createMemberEntry(1),
      incarnation: 2 ** 21,
      state: 'suspect',
      cloneNonces,
    });
    await harness.time.advance(3000);
    expect(harness.node(4).running.entry(testNodeId(1))).to.deep.include({ nonce: 2, cloneNonces });
    expect(harness.node(1).running.refuted).to.equal(1);
  });

  it('reports a layout mismatch only when fingerprints differ', async () => {
    const harness = await startHarness(4);
    expect(harness.nodes.map(({ layoutMismatches }) => layoutMismatches)).to.deep.equal([
      0, 0, 0, 0,
    ]);
    harness.node(2).fingerprint = Buffer.alloc(8, 1);
    await harness.time.advance(5000);
    for (const { layoutMismatches } of harness.nodes) expect(layoutMismatches).to.be.above(0);
  });

  it('sends no messages after it is stopped', async () => {
    const harness = await startHarness(3);
    for (const { running } of harness.nodes) {
      running.updateSelf({});
      running.stop();
      running.stop();
    }
    await harness.time.advance(1000);
    harness.messages = 0;
    await harness.time.advance(minuteMs);
    expect(harness.messages).to.equal(0);
  });
});
