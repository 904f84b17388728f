/** Tests each step of a layout change, with progress reports arriving in any order. */
import { expect } from 'chai';
import {
  isPromise,
  type MaybePromise,
  noop,
  runWithCallbacks,
} from '../../../lib/base/maybe-promise.ts';
import { loadMembership, saveRing } from '../../../lib/cluster/membership/ring-rows.ts';
import type { RingTable } from '../../../lib/cluster/membership/ring-table.ts';
import { type LayoutProgress, Topology } from '../../../lib/cluster/membership/topology.ts';
import type { PeerId } from '../../../lib/cluster/transport/transport.ts';
import { createInitialLayout } from '../../../lib/model/ring/claim.ts';
import type { Layout } from '../../../lib/model/ring/layout.ts';
import { type MembershipChange, nextLayout } from '../../../lib/model/ring/layout-changes.ts';
import { partitionsOwned } from '../../../lib/model/ring/preference-list.ts';
import { identicalCandidates, memberId } from '../../model/ring/arbitraries.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';
import { settings } from './membership-harness.ts';
import { Disk } from './stores.ts';
import { membersOf } from './voters.ts';

const partitions = 16;
const n = 3;

function candidate(index: number): MembershipChange {
  return { kind: 'join', candidate: { id: memberId(index), weight: 1, zone: '' } };
}

function stableTable(layout: Layout): RingTable {
  const members = membersOf(layout);
  return { layouts: [layout], reading: layout.version, pending: [], members };
}

/** A minimal node that consists of a disk and a `Topology`. */
class TopologyNode {
  readonly id: PeerId;
  readonly disk: Disk;
  isUp = false;
  #topology: Topology | undefined;

  constructor(time: VirtualTime, id: PeerId) {
    this.id = id;
    this.disk = new Disk(time, id);
  }

  get topology(): Topology {
    if (this.#topology === undefined) throw new Error('not started');
    return this.#topology;
  }

  /** Starts from the stored ring table, or from `offer` if there is none. */
  async start(offer: RingTable): Promise<void> {
    await this.disk.open();
    const { store, system, time } = this.disk;
    const { identity, ring } = await time.run(loadMembership(store, system));
    const membership = {
      identity: identity ?? {
        ...settings,
        nodeId: Buffer.from(this.id, 'hex'),
        ringKey: Buffer.alloc(32, 7),
      },
      ring: ring ?? offer,
    };
    if (ring === undefined) await time.run(saveRing(store, membership, system));
    this.#topology = new Topology(store, system, membership);
    this.isUp = true;
  }

  crash(kind: 'process' | 'power'): void {
    this.isUp = false;
    this.disk.crash(kind);
  }

  adopt(layout: Layout): MaybePromise<void> {
    return this.topology.adopt(layout, membersOf(layout));
  }

  get versions(): readonly number[] {
    return this.topology.layouts.map(({ version }) => version);
  }
}

describe('Topology', () => {
  const first = createInitialLayout(identicalCandidates(3), partitions, n);
  const [self = '', b = '', c = ''] = first.members;
  const second = nextLayout(first, [candidate(3)], n);
  const newcomer = memberId(3);
  let time: VirtualTime;
  let node: TopologyNode;

  beforeEach(async () => {
    time = new VirtualTime(1);
    node = new TopologyNode(time, self);
    await node.start(stableTable(first));
  });

  /**
   * Reports the peers' progress on layout 2: `a2` adopted, `c2` complete, `r2` reading, `o2` layout
   * 1 retired.
   */
  function report(step: 'a2' | 'c2' | 'r2' | 'o2', ...peers: readonly PeerId[]): void {
    const at = ['a2', 'c2', 'r2', 'o2'].indexOf(step);
    const [complete, reading, oldest] = [1, 2, 3].map((least) => (at >= least ? 2 : 1));
    const progress = { adopted: 2, complete, reading, oldest } as LayoutProgress;
    for (const peer of peers) node.topology.recordProgress(peer, progress);
  }

  async function adoptAndBootstrap(layout = second): Promise<Topology> {
    await time.run(node.adopt(layout));
    await time.run(node.topology.markBootstrapped(node.topology.pending));
    return node.topology;
  }

  it('activates a new layout only after it is persisted', async () => {
    const notified: number[] = [];
    node.topology.onChange(() => notified.push(node.topology.layouts.length));
    const adopting = node.adopt(second);
    expect([node.versions, notified]).to.deep.equal([[1], []]);
    expect(node.topology.progress.adopted).to.equal(1);
    await time.run(adopting);
    expect([node.versions, notified]).to.deep.equal([[1, 2], [2]]);
    expect(node.topology.progress).to.include({ adopted: 2, reading: 1, oldest: 1 });
    node.crash('power');
    await node.start(stableTable(first));
    expect(node.versions).to.deep.equal([1, 2]);
    expect(node.topology.reading.version).to.equal(1);
  });

  it('adopts a layout atomically across a power failure', async () => {
    Promise.resolve(node.adopt(second)).then(noop, noop);
    node.crash('power');
    await node.start(stableTable(first));
    expect(node.versions).to.be.deep.oneOf([[1], [1, 2]]);
    expect(node.topology.reading.version).to.equal(1);
  });

  it('adopts a layout only once and ignores older layouts', async () => {
    const adopting = node.adopt(second);
    await time.run(Promise.all([adopting, node.adopt(second)]));
    expect(node.versions).to.deep.equal([1, 2]);
    expect(isPromise(node.adopt(first))).to.equal(false);
    expect(node.versions).to.deep.equal([1, 2]);
  });

  it('reads from a new layout only after every member has its data', async () => {
    const topology = await adoptAndBootstrap();
    report('c2', b, c);
    expect(topology.reading.version).to.equal(1);
    report('a2', newcomer);
    expect(topology.reading.version).to.equal(1);
    report('c2', newcomer);
    expect(topology.reading.version).to.equal(2);
    expect(topology.progress).to.include({ reading: 2, oldest: 1 });
    expect(node.versions).to.deep.equal([1, 2]);
  });

  it('does not read from a new layout while this node is still bootstrapping', async () => {
    const grown = nextLayout(first, [{ kind: 'weight', id: self, weight: 1 }, candidate(3)], n);
    const leaving = nextLayout(grown, [{ kind: 'leave', id: b }], n);
    await adoptAndBootstrap(grown);
    report('o2', b, c, newcomer);
    await time.run(node.adopt(leaving));
    const { topology } = node;
    const gained = partitionsOwned(leaving, self).filter(
      (one) => !partitionsOwned(grown, self).includes(one),
    );
    expect(topology.pending).to.deep.equal(gained);
    expect(gained).not.to.deep.equal([]);
    const progress = { adopted: 3, complete: 3, reading: 2, oldest: 2 };
    for (const peer of [c, newcomer]) topology.recordProgress(peer, progress);
    expect(topology.reading.version).to.equal(2);
    expect(topology.progress).to.include({ adopted: 3, complete: 2 });
    await time.run(topology.markBootstrapped(gained.slice(1)));
    expect(topology.reading.version).to.equal(2);
    node.crash('power');
    await node.start(stableTable(first));
    expect(node.topology.pending).to.deep.equal(gained.slice(0, 1));
    for (const peer of [c, newcomer]) node.topology.recordProgress(peer, progress);
    await time.run(node.topology.markBootstrapped(gained.slice(0, 1)));
    expect(node.topology.reading.version).to.equal(3);
  });

  it('retires the old layout once every member reads from the new one', async () => {
    await adoptAndBootstrap();
    report('c2', b, c, newcomer);
    report('r2', b, newcomer);
    expect(node.versions).to.deep.equal([1, 2]);
    report('r2', c);
    expect(node.versions).to.deep.equal([2]);
    expect(node.topology.progress).to.include({ adopted: 2, complete: 2, reading: 2, oldest: 2 });
  });

  it('adopts a layout even if an older one is retired while it is being persisted', async () => {
    const topology = await adoptAndBootstrap();
    const third = nextLayout(second, [candidate(4)], n);
    const adopting = node.adopt(third);
    report('o2', b, c, newcomer);
    expect(node.versions).to.deep.equal([2]);
    await time.run(adopting);
    expect(node.versions).to.deep.equal([2, 3]);
    for (const member of membersOf(third)) topology.updateMember(member);
    await time.run(node.disk.store.sync());
    node.crash('power');
    await node.start(stableTable(first));
    expect(node.versions).to.deep.equal([2, 3]);
  });

  it('skips reading from a layout whose new member died and was removed', async () => {
    const topology = await adoptAndBootstrap();
    report('c2', b, c);
    const third = nextLayout(second, [{ kind: 'remove', id: newcomer }], n);
    await time.run(node.adopt(third));
    expect(node.versions).to.deep.equal([1, 2, 3]);
    expect(
      topology.pending,
      'the node still has the partitions that it owned before',
    ).to.deep.equal([]);
    expect(topology.reading.version).to.equal(1);
    for (const peer of [b, c]) {
      topology.recordProgress(peer, { adopted: 3, complete: 3, reading: 1, oldest: 1 });
    }
    expect(topology.reading.version).to.equal(3);
    expect(node.versions).to.deep.equal([1, 2, 3]);
    for (const peer of [b, c]) {
      topology.recordProgress(peer, { adopted: 3, complete: 3, reading: 3, oldest: 1 });
    }
    expect(node.versions).to.deep.equal([3]);
  });

  it('does not retire a layout while a leaving member still reads from it', async () => {
    const topology = await adoptAndBootstrap(nextLayout(first, [{ kind: 'leave', id: c }], n));
    expect(topology.isActive(c)).to.equal(true);
    report('c2', b);
    expect(topology.reading.version).to.equal(2);
    report('r2', b);
    expect(node.versions).to.deep.equal([1, 2]);
    report('r2', c);
    expect(node.versions).to.deep.equal([2]);
    expect([topology.isActive(c), topology.isKnown(c)]).to.deep.equal([false, true]);
    topology.purgeMember(c);
    expect(topology.isKnown(c)).to.equal(false);
  });

  it('does not wait for a removed member before retiring a layout', async () => {
    const topology = await adoptAndBootstrap(nextLayout(first, [{ kind: 'remove', id: c }], n));
    expect([topology.isActive(c), topology.isRemoved(c)]).to.deep.equal([false, true]);
    report('r2', b);
    expect(node.versions).to.deep.equal([2]);
  });

  it('reports coordinators as disputed while a live member may write under the old layout', async () => {
    const { topology } = node;
    const isUp = (): boolean => true;
    expect(topology.isDisputed(isUp)).to.equal(false);
    await adoptAndBootstrap();
    report('r2', b, c, newcomer);
    expect(node.versions).to.deep.equal([2]);
    expect(topology.isDisputed(isUp)).to.equal(true);
    // Requests routed with the old layout proceed, and the new coordinators wait for them.
    expect(topology.isDisputed(isUp, 1)).to.equal(false);
    report('o2', b, newcomer);
    expect(topology.isDisputed(isUp)).to.equal(true);
    expect(topology.isDisputed((id) => id !== c)).to.equal(false);
    report('o2', c);
    expect(topology.isDisputed(isUp)).to.equal(false);
  });

  it('ignores an outdated progress report unless the peer has restarted', async () => {
    const topology = await adoptAndBootstrap(
      nextLayout(first, [{ kind: 'weight', id: b, weight: 2 }], n),
    );
    const earlier = { adopted: 2, complete: 2, reading: 2, oldest: 1 };
    topology.recordProgress(b, earlier, 7);
    topology.recordProgress(c, earlier, 8);
    topology.recordProgress(b, { ...earlier, oldest: 2 }, 7);
    topology.recordProgress(b, earlier, 7);
    expect(topology.isDisputed((id) => id === b)).to.equal(false);
    topology.recordProgress(b, earlier, 9);
    expect(topology.isDisputed((id) => id === b)).to.equal(true);
  });

  it('reports coordinators as disputed while a previously departed node lags behind', async () => {
    const second = nextLayout(first, [{ kind: 'leave', id: c }], n);
    const topology = await adoptAndBootstrap(second);
    report('r2', b, c);
    report('o2', b);
    await adoptAndBootstrap(nextLayout(second, [{ kind: 'weight', id: b, weight: 2 }], n));
    const last = { adopted: 3, complete: 3, reading: 3, oldest: 3 };
    topology.recordProgress(b, last);
    expect(node.versions).to.deep.equal([3]);
    expect(topology.isDisputed(() => true)).to.equal(true);
    topology.recordProgress(c, last);
    expect(topology.isDisputed(() => true)).to.equal(false);
  });

  it('keeps a layout complete if it completes while the next is being persisted', async () => {
    const six = createInitialLayout(identicalCandidates(6), partitions, n);
    const five = nextLayout(six, [{ kind: 'leave', id: b }], n);
    const four = nextLayout(five, [{ kind: 'leave', id: c }], n);
    const one = new TopologyNode(time, self);
    await one.start(stableTable(six));
    await time.run(one.adopt(five));
    const { topology } = one;
    expect(topology.progress).to.include({ adopted: 2, complete: 1 });
    await time.run(Promise.all([topology.markBootstrapped(topology.pending), one.adopt(four)]));
    expect(topology.progress).to.include({ adopted: 3, complete: 2 });
  });

  it('adopts the layout of a peer that is one version ahead', async () => {
    const members = membersOf(second);
    const theirs = { layouts: [first, second], reading: 1, pending: [], members };
    await time.run(node.topology.adoptFromPeer(theirs));
    expect(node.versions).to.deep.equal([1, 2]);
    expect(node.topology.members.map(({ id }) => id)).to.deep.equal([...second.members]);
  });

  it('adopts layouts in order from a peer that is two versions ahead', async () => {
    const third = nextLayout(second, [candidate(4)], n);
    const members = membersOf(third);
    await time.run(node.topology.adoptFromPeer({ layouts: [first, second, third], members }));
    expect(node.versions).to.deep.equal([1, 2, 3]);
    expect(node.topology.reading.version).to.equal(1);
    const held = new Set(partitionsOwned(first, self));
    const lacking = partitionsOwned(third, self).filter((one) => !held.has(one));
    expect(node.topology.pending).to.deep.equal(lacking);
  });

  it('rebuilds all partitions if a peer has already retired every local layout', async () => {
    await time.run(node.topology.adoptFromPeer({ layouts: [second], members: membersOf(second) }));
    expect(node.versions).to.deep.equal([2]);
    expect(node.topology.pending).to.deep.equal(partitionsOwned(second, self));
    expect(node.topology.isRebuilding).to.equal(true);
  });

  it('retires a layout that a peer has retired', async () => {
    const topology = await adoptAndBootstrap();
    const members = membersOf(second);
    const theirs = { layouts: [second], reading: 2, pending: [], members };
    report('c2', b, c, newcomer);
    await topology.adoptFromPeer({ layouts: [first, second], members });
    expect(node.versions, 'the peer has not retired it yet').to.deep.equal([1, 2]);
    await topology.adoptFromPeer(theirs);
    expect(node.versions).to.deep.equal([2]);
  });

  it('stops reading from a layout that a peer has retired, as after a disk restore', async () => {
    const topology = await adoptAndBootstrap();
    expect(
      isPromise(topology.adoptFromPeer({ layouts: [second], members: membersOf(second) })),
    ).to.equal(false);
    expect(node.versions).to.deep.equal([2]);
    expect(topology.progress.reading).to.equal(2);
  });

  it("keeps a member's new address across a restart", async () => {
    const [, moved] = membersOf(first);
    if (moved === undefined) throw new Error('no second member');
    node.topology.updateMember({ ...moved, host: 'elsewhere' });
    await time.run(node.disk.store.sync());
    node.crash('power');
    await node.start(stableTable(first));
    expect(node.topology.members[1]).to.include({ id: b, host: 'elsewhere' });
  });

  it('reports a single-node ring only when no other node is joining or leaving', async () => {
    const single = new TopologyNode(time, self);
    const one = createInitialLayout([{ id: self, weight: 1, zone: '' }], partitions, n);
    await single.start(stableTable(one));
    expect(single.topology.isSingleNode).to.equal(true);
    await time.run(single.adopt(nextLayout(one, [candidate(3)], n)));
    expect(single.topology.isSingleNode).to.equal(false);
    expect(node.topology.isSingleNode).to.equal(false);
  });
});

/** A set of nodes that exchange progress in random order, lag, crash and restart. */
class TopologyCluster {
  readonly time: VirtualTime;
  readonly nodes = new Map<PeerId, TopologyNode>();
  /** The highest versions that each node has ever reported. */
  readonly #adopted = new Map<PeerId, number>();
  readonly #complete = new Map<PeerId, number>();
  readonly #reading = new Map<PeerId, number>();
  readonly #layouts = new Map<number, Layout>();
  newest: Layout;

  private constructor(seed: number, count: number) {
    this.time = new VirtualTime(seed);
    this.newest = createInitialLayout(identicalCandidates(count), partitions, n);
  }

  static async of(seed: number, count: number): Promise<TopologyCluster> {
    const cluster = new TopologyCluster(seed, count);
    cluster.#layouts.set(1, cluster.newest);
    for (const id of cluster.newest.members) await cluster.addNode(id, stableTable(cluster.newest));
    return cluster;
  }

  /** Adds a node as if a member had offered it this ring table. */
  async addNode(id: PeerId, ring: RingTable): Promise<void> {
    const member = new TopologyNode(this.time, id);
    await member.start(ring);
    this.nodes.set(id, member);
  }

  get running(): readonly TopologyNode[] {
    return [...this.nodes.values()].filter(({ isUp }) => isUp);
  }

  /** The running nodes that have adopted the newest layout. */
  get upToDate(): readonly TopologyNode[] {
    return this.running.filter(({ topology }) => topology.newest.version === this.newest.version);
  }

  pick(among: readonly TopologyNode[] = this.running): TopologyNode {
    const member = among[this.time.random.below(among.length)];
    if (member === undefined) throw new Error('no node to pick from');
    return member;
  }

  /** Makes one member adopt the next layout, as if it had been agreed but not yet broadcast. */
  async change(change: MembershipChange): Promise<void> {
    const next = nextLayout(this.newest, [change], n);
    const proposer = this.pick(this.upToDate.filter(({ id }) => next.members.includes(id)));
    this.#layouts.set(next.version, next);
    this.newest = next;
    await this.time.run(proposer.adopt(next));
    if (change.kind !== 'join') return;
    const { id } = change.candidate;
    await this.addNode(id, { ...proposer.topology.table, pending: partitionsOwned(next, id) });
  }

  /** Performs one random step: bootstraps some partitions or delivers a progress report. */
  async step(): Promise<void> {
    const { time } = this;
    const member = this.pick();
    const { topology } = member;
    const roll = time.random.below(4);
    if (roll === 0 && topology.pending.length > 0) {
      const some = topology.pending.slice(0, 1 + time.random.below(topology.pending.length));
      this.#bootstrap(topology, some);
    } else {
      const other = this.pick();
      if (other !== member) {
        if (roll === 1) this.#adoptFrom(topology, other);
        topology.recordProgress(other.id, other.topology.progress);
      }
    }
    await time.advance(time.random.below(3));
    this.check();
  }

  async converge(): Promise<void> {
    for (let round = 0; round < 30; round += 1) {
      for (const { topology } of this.running) {
        for (const other of this.running) {
          if (other.id === topology.selfId) continue;
          this.#adoptFrom(topology, other);
          topology.recordProgress(other.id, other.topology.progress);
        }
        if (topology.pending.length > 0) this.#bootstrap(topology, topology.pending);
      }
      await this.time.advance(20);
      this.check();
    }
    for (const { topology } of this.running) {
      const { version } = this.newest;
      const all = { adopted: version, complete: version, reading: version, oldest: version };
      expect(topology.progress).to.deep.equal(all);
      expect(topology.isDisputed((id) => this.nodes.has(id))).to.equal(false);
    }
  }

  #adoptFrom(topology: Topology, from: TopologyNode): void {
    runWithCallbacks(() => topology.adoptFromPeer(from.topology.table), noop, noop);
  }

  #bootstrap(topology: Topology, some: readonly number[]): void {
    runWithCallbacks(() => topology.markBootstrapped(some), noop, noop);
  }

  check(): void {
    for (const { id, topology } of this.running) {
      const { adopted, complete, reading } = topology.progress;
      expect(adopted, 'the adopted version never decreases').to.be.at.least(
        this.#adopted.get(id) ?? 0,
      );
      const before = this.#complete.get(id) ?? 0;
      // With three active layouts, a restarted process does not remember whether the middle one was
      // complete.
      if (topology.layouts.length < 3) {
        expect(complete, 'the complete version never decreases').to.be.at.least(before);
      }
      this.#adopted.set(id, adopted);
      this.#complete.set(id, Math.max(complete, before));
      this.#reading.set(id, Math.max(reading, this.#reading.get(id) ?? 0));
    }
    for (const { topology } of this.running) {
      this.#expectAll(topology, topology.progress.reading, this.#complete, 'reads');
      this.#expectAll(topology, topology.progress.oldest, this.#reading, 'retires');
    }
  }

  #expectAll(
    { newest }: Topology,
    version: number,
    reached: ReadonlyMap<PeerId, number>,
    verb: string,
  ): void {
    const layout = this.#layouts.get(version);
    for (const id of layout?.members ?? []) {
      if (newest.removed.includes(id) || version === 1) continue;
      expect(reached.get(id) ?? 0, `${verb} before ${id}`).to.be.at.least(version);
    }
  }
}

describe('randomized layout changes', () => {
  const kinds = ['join', 'leave', 'weight', 'remove'] as const;

  function changeOf(
    cluster: TopologyCluster,
    kind: (typeof kinds)[number],
    fresh: number,
  ): MembershipChange {
    const { members } = cluster.newest;
    const id = members[cluster.time.random.below(members.length)] ?? '';
    if (kind === 'join' || members.length < 3) return candidate(fresh);
    return kind === 'weight' ? { kind, id, weight: 2 + (fresh % 3) } : { kind, id };
  }

  for (const [how, crashes, dies] of [
    ['with reports in any order', false, false],
    ['with power failures', true, false],
    ['when a member dies and is removed', false, true],
  ] as const) {
    it(`reads only complete layouts, retires only unread ones and converges ${how}`, async () => {
      for (let seed = 1; seed <= 15; seed += 1) {
        const cluster = await TopologyCluster.of(seed, 2 + (seed % 4));
        const { random } = cluster.time;
        for (let round = 0; round < 3; round += 1) {
          const change = changeOf(cluster, kinds[random.below(4)] ?? 'join', 10 + round);
          if (change.kind === 'remove') cluster.nodes.get(change.id)?.crash('power');
          const gone = new Set(change.kind === 'remove' ? [change.id] : []);
          await cluster.change(change);
          const first = stableTable(cluster.newest);
          const dyingAt = dies ? random.below(60) : -1;
          for (let step = 0; step < 60; step += 1) {
            await cluster.step();
            const candidates = cluster.upToDate.filter(({ id }) =>
              cluster.newest.members.includes(id),
            );
            if (step === dyingAt && candidates.length > 1 && cluster.newest.members.length > 3) {
              const { id } = cluster.pick(candidates);
              cluster.nodes.get(id)?.crash('power');
              gone.add(id);
              await cluster.change({ kind: 'remove', id });
            }
            if (!crashes || random.below(8) > 0) continue;
            const dead = [...cluster.nodes.values()].filter(
              (one) => !one.isUp && !gone.has(one.id),
            );
            if (dead.length > 0) await cluster.pick(dead).start(first);
            else if (cluster.running.length > 1) {
              cluster.pick().crash(random.below(2) === 0 ? 'power' : 'process');
            }
          }
          for (const id of gone) cluster.nodes.delete(id);
          for (const member of cluster.nodes.values()) if (!member.isUp) await member.start(first);
          await cluster.converge();
        }
      }
    });
  }
});
