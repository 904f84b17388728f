/** Tests routing across layout changes: member numbers, owners, fallbacks and coordinators. */
import { expect } from 'chai';
import type { PeerStatus } from '../../../lib/cluster/gossip/member.ts';
import {
  type CapabilitySet,
  localCapabilities,
} from '../../../lib/cluster/leadership/capabilities.ts';
import { RingView } from '../../../lib/cluster/leadership/ring-view.ts';
import { loadMembership } from '../../../lib/cluster/membership/ring-rows.ts';
import { Topology } from '../../../lib/cluster/membership/topology.ts';
import { createInitialLayout } from '../../../lib/model/ring/claim.ts';
import type { Layout } from '../../../lib/model/ring/layout.ts';
import { type MembershipChange, nextLayout } from '../../../lib/model/ring/layout-changes.ts';
import { identicalCandidates, memberId } from '../../model/ring/arbitraries.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';
import { settings } from '../membership/membership-harness.ts';
import { Disk } from '../membership/stores.ts';
import { membersOf } from '../membership/voters.ts';

const partitions = 16;
const slots = Array.from({ length: partitions }, (_, partition) => partition * 1024 + 5);

describe('RingView', () => {
  const first = createInitialLayout(identicalCandidates(4), partitions, 3);
  const [self = '', b = '', c = '', d = ''] = first.members;
  let time: VirtualTime;
  let topology: Topology;
  let view: RingView;
  const statuses = new Map<number, PeerStatus>();
  const latencies = new Map<number, number>();
  const capabilities = new Map<number, CapabilitySet>();
  const steppedDown = new Set<number>();

  beforeEach(async () => {
    statuses.clear();
    latencies.clear();
    capabilities.clear();
    steppedDown.clear();
    time = new VirtualTime(1);
    const disk = new Disk(time);
    await disk.open();
    await time.run(loadMembership(disk.store, disk.system));
    const nodeId = Buffer.from(self, 'hex');
    const identity = { ...settings, partitions, nodeId, ringKey: Buffer.alloc(32, 1) };
    const ring = { layouts: [first], reading: 1, pending: [], members: membersOf(first) };
    topology = new Topology(disk.store, disk.system, { identity, ring });
    view = new RingView(topology, {
      health: {
        status: (member) => statuses.get(member) ?? 'up',
        latencyMs: (member) => latencies.get(member) ?? 1,
      },
      acceptsWrites: () => true,
      gossipStatus: (id) => (id === b ? 'suspect' : 'up'),
      capabilities: (member) => capabilities.get(member) ?? localCapabilities,
      isCoordinating: (member) => !steppedDown.has(member),
    });
  });

  async function change(...changes: readonly MembershipChange[]): Promise<Layout> {
    const next = nextLayout(topology.newest, changes, 3);
    await time.run(topology.adopt(next, membersOf(next)));
    await time.run(topology.markBootstrapped(topology.pending));
    return next;
  }

  function advanceAllPeers(step: 'complete' | 'reading' | 'oldest', version: number): void {
    const least = (at: typeof step): number =>
      ['complete', 'reading', 'oldest'].indexOf(at) <=
      ['complete', 'reading', 'oldest'].indexOf(step)
        ? version
        : version - 1;
    const trackers = {
      adopted: version,
      complete: least('complete'),
      reading: least('reading'),
      oldest: least('oldest'),
    };
    for (const { id } of topology.members) if (id !== self) topology.recordProgress(id, trackers);
  }

  /** Returns the IDs of a slot's owners in a layout. */
  function rowOf({ n, members, owners }: Layout, slot: number): readonly string[] {
    const at = view.partitionOf(slot) * n;
    return [...owners.subarray(at, at + n)].map((index) => members[index] ?? '');
  }

  const idsOf = (members: readonly number[]): readonly string[] =>
    members.map((member) => view.idOf(member));

  it('returns the owners and fallbacks of the current layout', () => {
    for (const slot of slots) {
      expect(idsOf(view.ownersOf(slot))).to.deep.equal(rowOf(first, slot));
      expect(view.ownerSets(slot)).to.deep.equal([view.ownersOf(slot)]);
      expect([...view.ownersOf(slot), ...view.fallbacksOf(slot)].sort()).to.deep.equal([
        0, 1, 2, 3,
      ]);
      expect(view.isOwner(slot)).to.equal(rowOf(first, slot).includes(self));
    }
    expect([view.version, view.oldest, view.n]).to.deep.equal([1, 1, 3]);
  });

  it('writes to both layouts during a change, reads from one and coordinates by the older', async () => {
    const next = await change({
      kind: 'join',
      candidate: { id: memberId(9), weight: 1, zone: '' },
    });
    expect([view.version, view.oldest, view.readLayout.version]).to.deep.equal([2, 1, 1]);
    const expectRows = (reading: Layout): void => {
      for (const slot of slots) {
        const [oldOwners, newOwners] = [rowOf(first, slot), rowOf(next, slot)];
        expect(idsOf(view.ownersOf(slot))).to.deep.equal(rowOf(reading, slot));
        expect(idsOf(view.coordinatorsOf(slot))).to.deep.equal(oldOwners);
        expect(view.idOf(view.coordinatorOf(slot) ?? -1)).to.equal(oldOwners[0]);
        const both = new Set([...oldOwners, ...newOwners]);
        expect(new Set(idsOf(view.ownerSets(slot).flat()))).to.deep.equal(both);
        expect(idsOf(view.fallbacksOf(slot)).some((id) => both.has(id))).to.equal(false);
        expect(view.isOwner(slot)).to.equal(both.has(self));
        expect(view.owns(1, slot)).to.equal(oldOwners.includes(self));
        expect(view.owns(2, slot)).to.equal(newOwners.includes(self));
        expect(view.owns(3, slot)).to.equal(false);
      }
    };
    expectRows(first);
    advanceAllPeers('complete', 2);
    expect(view.readLayout.version).to.equal(2);
    expectRows(next);
    advanceAllPeers('reading', 2);
    expect([view.oldest, view.active.length]).to.deep.equal([2, 5]);
    for (const slot of slots) expect(view.ownerSets(slot)).to.have.length(1);
    expect(view.isDisputed).to.equal(true);
    advanceAllPeers('oldest', 2);
    expect(view.isDisputed).to.equal(false);
  });

  it('never reuses a member number', async () => {
    const numberOfC = view.numberOf(c);
    await change({ kind: 'remove', id: c });
    advanceAllPeers('oldest', 2);
    expect(view.active).not.to.include(numberOfC);
    await change({ kind: 'join', candidate: { id: memberId(9), weight: 1, zone: '' } });
    advanceAllPeers('oldest', 3);
    expect(view.numberOf(c)).to.equal(numberOfC);
    expect(view.numberOf(memberId(9))).to.equal(4);
    expect(view.idOf(4)).to.equal(memberId(9));
    expect(view.idBytesOf(4).toString('hex')).to.equal(memberId(9));
    expect([view.numberOf('f'.repeat(40)), view.idOf(77), view.nameOf(77)]).to.deep.equal([
      undefined,
      '',
      '',
    ]);
  });

  it('reports members as joining or leaving, and otherwise uses the gossiped state', async () => {
    const stateOf = (id: string): string => view.stateOf(view.numberOf(id) ?? -1);
    expect([self, b, c].map(stateOf)).to.deep.equal(['up', 'suspect', 'up']);
    await change(
      { kind: 'join', candidate: { id: memberId(9), weight: 1, zone: '' } },
      { kind: 'leave', id: d },
    );
    expect([memberId(9), d, b].map(stateOf)).to.deep.equal(['joining', 'leaving', 'suspect']);
    advanceAllPeers('oldest', 2);
    expect([memberId(9), d].map(stateOf)).to.deep.equal(['up', 'leaving']);
  });

  it('notifies listeners of every change and resolves `nextChange` once', async () => {
    let notifications = 0;
    let waited = 0;
    view.onChange(() => {
      notifications += 1;
    });
    view.nextChange().listen(
      () => {
        waited += 1;
      },
      () => {},
    );
    await change({ kind: 'weight', id: b, weight: 2 });
    expect(notifications).to.be.above(0);
    expect(waited).to.equal(1);
    const before = notifications;
    view.notifyChange();
    expect([notifications, waited]).to.deep.equal([before + 1, 1]);
  });

  it('picks the first owner that is up and coordinating as the coordinator', () => {
    const [slot = 0] = slots;
    const [one, two, three] = view.coordinatorsOf(slot) as readonly [number, number, number];
    expect(view.coordinatorOf(slot)).to.equal(one);
    statuses.set(one, 'suspect');
    expect(view.coordinatorOf(slot)).to.equal(one);
    steppedDown.add(one);
    expect(view.coordinatorOf(slot)).to.equal(two);
    steppedDown.add(two);
    expect(view.coordinatorOf(slot)).to.equal(three);
    steppedDown.add(three);
    expect(view.coordinatorOf(slot)).to.equal(undefined);
  });

  it('reads locally first, then from the fastest member, and from suspect members last', () => {
    const [near, far, silent] = [1, 2, 3];
    latencies.set(far, 50);
    statuses.set(silent, 'suspect');
    const all = [silent, far, near, view.self];
    const asked: number[] = [];
    for (const expected of [view.self, near, far, silent, undefined]) {
      expect(view.nearest(all, asked)).to.equal(expected);
      if (expected !== undefined) asked.push(expected);
    }
    expect(view.isOverdue(near, 11)).to.equal(true);
    expect(view.isOverdue(far, 11)).to.equal(false);
    expect(view.isOverdue(silent, 0)).to.equal(true);
    expect(view.acceptsWrites(silent)).to.equal(true);
    statuses.set(silent, 'down');
    expect([view.isDown(silent), view.acceptsWrites(silent)]).to.deep.equal([true, false]);
    expect([view.nearest([silent], []), view.countUp(all)]).to.deep.equal([undefined, 3]);
    expect(view.status(view.self)).to.equal('up');
  });

  it('supports a capability only if all active members have it', () => {
    const [one, two] = view.others as readonly [number, number];
    expect([view.allSupport('version-0.4'), view.outdated]).to.deep.equal([true, 0]);
    capabilities.set(two, 0);
    expect([view.allSupport('version-0.4'), view.outdated]).to.deep.equal([false, 1]);
    expect([one, two].map((member) => view.supports(member, 'version-0.4'))).to.deep.equal([
      true,
      false,
    ]);
  });

  it('ignores the capabilities of a removed member that is still in an active layout', async () => {
    capabilities.set(view.numberOf(d) ?? -1, 0);
    expect(view.allSupport('version-0.4')).to.equal(false);
    await change({ kind: 'remove', id: d });
    expect([view.allSupport('version-0.4'), view.outdated]).to.deep.equal([true, 0]);
    expect(view.active).to.include(view.numberOf(d));
  });

  it('waits for a new member to come up, but not for an existing member that is down', async () => {
    expect(view.awaitsNewcomers).to.equal(false);
    statuses.set(view.numberOf(b) ?? -1, 'down');
    expect(view.awaitsNewcomers, 'an old member that is down is not waited for').to.equal(false);
    const next = await change({
      kind: 'join',
      candidate: { id: memberId(4), weight: 1, zone: '' },
    });
    const newcomer = view.numberOf(next.members.find((id) => !first.members.includes(id)) ?? '');
    statuses.set(newcomer ?? -1, 'down');
    expect(view.awaitsNewcomers).to.equal(true);
    statuses.set(newcomer ?? -1, 'up');
    expect(view.awaitsNewcomers).to.equal(false);
  });
});
