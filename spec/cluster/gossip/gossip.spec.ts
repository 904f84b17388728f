/**
 * Tests that gossip converges despite crashes, network partitions, process pauses and false
 * rumours.
 */
import { expect } from 'chai';
import { encodeBucketEntries, encodeRumour } from '../../../lib/cluster/gossip/gossip-messages.ts';
import { gossipKinds } from '../../../lib/cluster/gossip/peer-kinds.ts';
import { PeerError } from '../../../lib/cluster/transport/transport.ts';
import { entryOf, type GossipNode, GossipWorld, idOf } from './gossip-world.ts';

const minuteMs = 60_000;
/** Long enough for the startup grace period to end. */
const startMs = 8000;

async function worldOf(count: number, options: { seed?: number; hints?: boolean } = {}) {
  const world = new GossipWorld({ count, ...options });
  world.start();
  await world.time.advance(startMs);
  expect(world.changes).to.deep.equal([]);
  return world;
}

/** True if all running nodes have the same member entries. */
function isOneView(world: GossipWorld): boolean {
  const views = world.running.map(({ running }) =>
    [...running.entries()]
      .map(
        ({ id, state, incarnation, info: facts }) => `${id} ${state} ${incarnation} ${facts.name}`,
      )
      .sort()
      .join('\n'),
  );
  return new Set(views).size === 1;
}

function isAllAlive(world: GossipWorld): boolean {
  return isOneView(world) && world.nodes.every((_, index) => world.view(index) === 'alive');
}

function refutations(world: GossipWorld): readonly number[] {
  return world.nodes.map(({ running }) => running.refuted);
}

function changesTo(world: GossipWorld, state: string, index: number): number {
  return world.changes.filter(({ entry }) => entry.state === state && entry.id === idOf(index))
    .length;
}

describe('gossip', () => {
  it('sends only probes while membership is stable', async () => {
    const world = await worldOf(20);
    [world.messages, world.bytes] = [0, 0];
    await world.time.advance(minuteMs);
    expect(world.messages).to.equal(20 * 120 * 2);
    expect(world.bytes / world.messages).to.be.below(40);
    expect(world.time.eventsPending).to.be.below(200);
  });

  for (const [how, hints, limitMs] of [
    ['detected by probes alone', false, 5000],
    ['reported by routing', true, 3500],
  ] as const) {
    it(`marks only the crashed node of 5 down (${how}) within ${limitMs / 1000} s`, async () => {
      for (let seed = 1; seed <= 5; seed += 1) {
        const world = await worldOf(5, { seed, hints });
        world.kill(world.node(2));
        const tookMs = await world.until(() => world.view(2) === 'down', minuteMs);
        expect(tookMs).to.be.within(2000, limitMs);
        await world.time.advance(minuteMs);
        for (const index of [0, 1, 3, 4]) {
          expect(world.view(index).replace(/ ?unknown/, '')).to.equal('alive');
          expect(changesTo(world, 'suspect', index)).to.equal(0);
        }
      }
    });
  }

  it('marks a paused node of 50 down for as long as it stays paused', async () => {
    const world = await worldOf(50);
    world.pause(world.node(7));
    const others = world.nodes.filter(({ index }) => index !== 7);
    const isDown = () => others.every((node) => node.stateOf(7) === 'down');
    expect(await world.until(isDown, minuteMs)).to.be.below(15_000);
    await world.time.advance(10 * minuteMs);
    expect(isDown()).to.equal(true);
    for (const { index } of others) expect(changesTo(world, 'suspect', index)).to.equal(0);
  });

  it('marks a member down in rings of two or three, which are too small for confirmations', async () => {
    for (const count of [2, 3]) {
      const world = await worldOf(count);
      world.kill(world.node(0));
      expect(await world.until(() => world.view(0) === 'down', minuteMs)).to.be.below(6000);
    }
  });

  it('spreads a change to all members within 3 s and reports it once on each', async () => {
    const world = await worldOf(50);
    const facts = { ...entryOf(9).info, name: 'moved', host: '10.9.9.9' };
    world.node(9).running.updateSelf({ info: facts });
    const hasAll = () =>
      world.nodes.every(({ running }) => running.entry(idOf(9))?.info.name === 'moved');
    expect(await world.until(hasAll, minuteMs)).to.be.below(3000);
    expect(world.changes).to.have.length(50);
    expect(world.node(9).remembered.incarnation).to.equal(2 ** 20 + 1);
    [world.messages] = [0];
    await world.time.advance(minuteMs);
    expect(world.messages, 'traffic returns to the idle rate').to.be.below(50 * 120 * 2 + 2000);
  });

  it('spreads a new member that only one node knows about', async () => {
    const world = new GossipWorld({ count: 6 });
    world.start(world.nodes.slice(0, 5));
    await world.time.advance(startMs);
    world.node(5).begin(entryOf(5), [entryOf(0)]);
    world.node(0).running.learn(entryOf(5));
    expect(await world.until(() => isAllAlive(world), minuteMs)).to.be.below(5000);
  });

  it('uses digests to repair entries that rumours missed', async () => {
    const world = new GossipWorld({ count: 10 });
    const known = world.nodes.map(({ index }) => entryOf(index));
    const news = entryOf(4, { incarnation: 2 ** 20 + 5, nonce: 77 });
    for (const node of world.nodes) {
      const self = node.index === 4 ? news : entryOf(node.index);
      node.begin(self, node.index < 8 ? known : known.slice(0, 3));
    }
    expect(await world.until(() => isOneView(world), minuteMs)).to.be.below(5000);
    expect([...world.node(9).running.entries()]).to.have.length(10);
    expect(refutations(world).every((count) => count === 0)).to.equal(true);
  });

  for (const [name, splitMs, count] of [
    ['5 minutes', 5 * minuteMs, 10],
    ['2 hours', 120 * minuteMs, 4],
  ] as const) {
    it(`converges within 30 s after a partition of ${name}, with one refutation per node`, async () => {
      const world = await worldOf(count, { hints: true });
      const halves = [world.nodes.slice(0, count / 2), world.nodes.slice(count / 2)] as const;
      world.cut(...halves);
      await world.time.advance(splitMs);
      for (const node of halves[0]) {
        for (const other of halves[1]) {
          expect(node.stateOf(other.index)).to.equal('down');
          expect(other.stateOf(node.index)).to.equal('down');
        }
      }
      world.mend(...halves);
      expect(await world.until(() => isAllAlive(world), 30_000)).to.be.below(30_000);
      await world.time.advance(5 * minuteMs);
      expect(isAllAlive(world)).to.equal(true);
      expect(refutations(world)).to.deep.equal(world.nodes.map(() => 1));
    });
  }

  it('converges after three-way partitions of 24 nodes, with at most one refutation each', async () => {
    for (const [seed, splitMs] of [
      [1, 3000],
      [2, 8000],
      [3, 2 * minuteMs],
    ] as const) {
      const world = await worldOf(24, { seed });
      const parts = [world.nodes.slice(0, 4), world.nodes.slice(4, 13), world.nodes.slice(13)];
      for (const part of parts) {
        world.cut(
          part,
          world.nodes.filter((node) => !part.includes(node)),
        );
      }
      await world.time.advance(splitMs);
      world.mend(world.nodes, world.nodes);
      expect(await world.until(() => isAllAlive(world), 30_000)).to.be.below(30_000);
      await world.time.advance(2 * minuteMs);
      expect(isAllAlive(world)).to.equal(true);
      expect(Math.max(...refutations(world))).to.be.at.most(1);
    }
  });

  it('detects a healed partition by probing when there is no reconnect event', async () => {
    const world = await worldOf(10);
    world.isMuted = (from, to) => from.index % 2 !== to.index % 2;
    await world.time.advance(5 * minuteMs);
    expect(world.node(0).stateOf(1)).to.equal('down');
    world.isMuted = () => false;
    expect(await world.until(() => isAllAlive(world), 30_000)).to.be.below(30_000);
    await world.time.advance(2 * minuteMs);
    expect(isAllAlive(world)).to.equal(true);
    expect(refutations(world)).to.deep.equal(world.nodes.map(() => 1));
  });

  it('retains a member that pauses for 60 s, which recovers with one refutation', async () => {
    for (const hints of [false, true]) {
      const world = await worldOf(10, { hints });
      const node = world.node(3);
      world.pause(node);
      await world.time.advance(minuteMs);
      expect(world.nodes.filter((other) => other.stateOf(3) === 'down')).to.have.length(9);
      world.resume(node);
      expect(await world.until(() => isAllAlive(world), minuteMs)).to.be.below(10_000);
      await world.time.advance(2 * minuteMs);
      expect(isAllAlive(world)).to.equal(true);
      expect(node.running.refuted).to.equal(1);
      expect(accusedBy(world, node)).to.deep.equal([]);
    }
  });

  /** Returns the members that this node has ever marked as not alive. */
  function accusedBy(world: GossipWorld, node: GossipNode): readonly string[] {
    return world.changes
      .filter(({ at, entry }) => at === node && entry.state !== 'alive' && entry.id !== node.id)
      .map(({ entry }) => `${entry.id} ${entry.state}`);
  }

  it('does not let a repeatedly stalling node accuse healthy members', async () => {
    const world = await worldOf(10);
    const node = world.node(0);
    for (const stallMs of [300, 700, 1100, 2000, 4000, 4900, 450, 5000]) {
      world.pause(node);
      await world.time.advance(stallMs);
      world.resume(node);
      await world.time.advance(1700);
    }
    expect(accusedBy(world, node)).to.deep.equal([]);
    await world.time.advance(minuteMs);
    expect(isAllAlive(world)).to.equal(true);
    for (const { index } of world.nodes.slice(1)) {
      expect(changesTo(world, 'suspect', index)).to.equal(0);
    }
  });

  it('marks no member down at 10% message loss', async () => {
    const world = await worldOf(20);
    world.loss = 0.1;
    await world.time.advance(10 * minuteMs);
    world.loss = 0;
    await world.time.advance(minuteMs);
    expect(world.changes.filter(({ entry }) => entry.state === 'down')).to.deep.equal([]);
    expect(isAllAlive(world)).to.equal(true);
  });

  it('lets a restarted node supersede its old entry without a refutation', async () => {
    const world = await worldOf(5, { hints: true });
    const node = world.node(1);
    world.kill(node);
    await world.until(() => world.view(1) === 'down', minuteMs);
    world.restart(node);
    expect(await world.until(() => isAllAlive(world), minuteMs)).to.be.below(3000);
    await world.time.advance(minuteMs);
    expect(refutations(world)).to.deep.equal([0, 0, 0, 0, 0]);
    expect(world.node(0).running.entry(idOf(1))?.nonce).to.equal(1002);
  });

  it('supersedes its old entry when a node restarts with a lower incarnation', async () => {
    const world = await worldOf(5);
    const node = world.node(1);
    node.running.updateSelf({});
    node.running.updateSelf({});
    await world.time.advance(3000);
    world.kill(node);
    node.begin(entryOf(1, { nonce: 50 }), node.disk);
    world.mend([node], world.nodes);
    await world.time.advance(10_000);
    expect(isAllAlive(world)).to.equal(true);
    expect(world.node(0).running.entry(idOf(1))).to.deep.include({ nonce: 50 });
    expect(node.remembered.incarnation).to.be.above(2 ** 20 + 2);
  });

  it('keeps a departed member out despite stale rumours, until it rejoins', async () => {
    const world = await worldOf(6);
    const stale = world.node(5);
    world.cut([stale], world.nodes);
    world.node(2).running.leave();
    await world.time.advance(3000);
    world.kill(world.node(2));
    await world.time.advance(minuteMs);
    world.mend([stale], world.nodes);
    expect(await world.until(() => world.view(2) === 'left', minuteMs)).to.be.below(30_000);
    await world.time.advance(minuteMs);
    expect(world.view(2)).to.equal('left');

    world.restart(world.node(2));
    expect(await world.until(() => isAllAlive(world), minuteMs)).to.be.below(5000);
  });

  it('ignores a stale alive entry in a table sync, and treats a down entry as suspect', async () => {
    const world = await worldOf(5);
    world.kill(world.node(2));
    await world.until(() => world.view(2) === 'down', minuteMs);
    const [teller, hearer] = [world.node(1), world.node(0)];
    const tell = (entry: ReturnType<typeof entryOf>) => {
      const body = encodeBucketEntries([], [encodeRumour({ entry, accusers: [] })]);
      return teller.call(hearer.id, gossipKinds.gossip, body, 1000);
    };
    await world.time.run(tell(entryOf(2)));
    expect(hearer.stateOf(2)).to.equal('down');
    await world.time.run(tell(entryOf(3, { state: 'down' })));
    expect(hearer.stateOf(3)).to.equal('suspect');
    await world.time.advance(minuteMs);
    expect(world.view(2)).to.equal('down');
    expect(world.view(3).replace(' unknown', '')).to.equal('alive');
    expect(world.node(3).running.refuted).to.equal(1);
    expect(changesTo(world, 'down', 3)).to.equal(0);
  });

  it('purges a member 72 hours after it left and does not relearn it', async () => {
    const world = await worldOf(4);
    const hoursMs = 60 * minuteMs;
    world.node(3).running.leave();
    await world.time.advance(2000);
    world.kill(world.node(3));
    await world.time.advance(61 * minuteMs);
    expect(world.view(3)).to.equal('left');
    for (const index of [0, 1]) world.node(index).aheadMs = 72 * hoursMs;
    await world.time.advance(61 * minuteMs);
    expect([0, 1, 2].map((index) => world.node(index).stateOf(3))).to.deep.equal([
      undefined,
      undefined,
      'left',
    ]);
    world.node(2).aheadMs = 72 * hoursMs;
    await world.time.advance(61 * minuteMs);
    expect(world.view(3)).to.equal('unknown');
  });

  it('reports both processes of a cloned data directory without endless refutations', async () => {
    const world = await worldOf(5);
    const twins = [2, 3000];
    world.node(0).running.learn({ ...entryOf(1), cloneNonces: twins });
    await world.time.advance(3000);
    for (const { running } of world.nodes) {
      expect(running.entry(idOf(1))?.cloneNonces).to.deep.equal(twins);
    }
    // The clone announces a higher incarnation. The original knows of the clone and does not
    // refute.
    world
      .node(0)
      .running.learn({ ...entryOf(1), incarnation: 2 ** 21, nonce: 3000, cloneNonces: twins });
    await world.time.advance(3000);
    expect(isOneView(world)).to.equal(true);
    expect(world.node(1).running.entry(idOf(1))).to.deep.include({
      nonce: 3000,
      cloneNonces: twins,
    });
    world
      .node(0)
      .running.learn({ ...entryOf(1), incarnation: 2 ** 21, state: 'suspect', cloneNonces: twins });
    await world.time.advance(3000);
    expect(world.node(4).running.entry(idOf(1))).to.deep.include({ nonce: 2, cloneNonces: twins });
    expect(world.node(1).running.refuted).to.equal(1);
  });

  it('reports a layout mismatch only when fingerprints differ', async () => {
    const world = await worldOf(4);
    expect(world.nodes.map(({ layoutsDiffered }) => layoutsDiffered)).to.deep.equal([0, 0, 0, 0]);
    world.node(2).fingerprint = Buffer.alloc(8, 1);
    await world.time.advance(5000);
    for (const { layoutsDiffered } of world.nodes) expect(layoutsDiffered).to.be.above(0);
  });

  it('rejects gossip from non-members', async () => {
    const world = await worldOf(3);
    world.node(0).strangers.add(idOf(2));
    for (const kind of [gossipKinds.gossip, gossipKinds.relay]) {
      const outcome = await world.time
        .run(
          world
            .node(2)
            .call(idOf(0), kind, Buffer.alloc(20), 1000)
            .then(() => undefined),
        )
        .catch((error: unknown) => error);
      expect(outcome).to.be.instanceOf(PeerError);
      expect(String(outcome)).to.match(/no member of this ring/);
    }
  });

  it('sends no messages after it is stopped', async () => {
    const world = await worldOf(3);
    for (const { running } of world.nodes) {
      running.updateSelf({});
      running.stop();
      running.stop();
    }
    await world.time.advance(1000);
    world.messages = 0;
    await world.time.advance(minuteMs);
    expect(world.messages).to.equal(0);
  });
});
