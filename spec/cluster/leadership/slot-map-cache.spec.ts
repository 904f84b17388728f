import { expect } from 'chai';
import type { MemberState } from '../../../lib/cluster/leadership/ring-view.ts';
import {
  SlotMapCache,
  type SlotMapSource,
} from '../../../lib/cluster/leadership/slot-map-cache.ts';
import { createInitialLayout } from '../../../lib/model/ring/claim.ts';
import { slotCount } from '../../../lib/model/ring/slots.ts';
import { identicalCandidates, memberId } from '../../model/ring/arbitraries.ts';

class FakeRing implements SlotMapSource {
  readonly self = 1;
  readonly members = [0, 1, 2].map((index) => ({
    id: memberId(index),
    name: `n${index}`,
    host: 'h',
    port: 7000 + index,
    peerPort: 17_000 + index,
    zone: '',
    weight: 1,
  }));
  readonly states: MemberState[] = ['up', 'up', 'up'];
  active = [0, 1, 2];
  readLayout = createInitialLayout(identicalCandidates(3), 8, 2);
  #listener = (): void => {};

  stateOf(member: number): MemberState {
    return this.states[member] ?? 'up';
  }

  onChange(listener: () => void): void {
    this.#listener = listener;
  }

  changed(): void {
    this.#listener();
  }
}

describe('SlotMapCache', () => {
  it('returns the same slot map object until its contents change', () => {
    const ring = new FakeRing();
    const maps = new SlotMapCache(ring);
    const first = maps.current();
    expect(first.members[first.self]?.id).to.equal(memberId(1));
    ring.changed();
    expect(maps.current()).to.equal(first);
    expect(maps.ownSlots()).to.equal(maps.ownSlots());

    ring.states[0] = 'down';
    expect(maps.current(), 'no change has been signalled yet').to.equal(first);
    ring.changed();
    const moved = maps.current();
    const [down] = moved.members.flatMap(({ id }, index) => (id === memberId(0) ? [index] : []));
    expect(moved.runs.some(({ owners }) => owners[0] === down)).to.equal(false);

    ring.states[0] = 'up';
    ring.changed();
    expect(maps.current()).to.not.equal(moved);
    expect(maps.current()).to.deep.equal(first);
  });

  it('rebuilds the slot map when the read layout changes', () => {
    const ring = new FakeRing();
    const maps = new SlotMapCache(ring);
    const slots = maps.ownSlots();
    expect(slots.nextFrom(0)).to.be.below(slotCount);
    ring.readLayout = { ...createInitialLayout(identicalCandidates(1), 8, 1), version: 2 };
    ring.changed();
    expect(maps.current().version).to.equal(2);
    expect(maps.ownSlots().nextFrom(0), 'the node no longer owns any slots').to.equal(slotCount);
  });
});
