/** Builds the ring status that DYN.RING STATUS reports. */

import type { Gossip } from '../../cluster/gossip/gossip.ts';
import type { RingView } from '../../cluster/leadership/ring-view.ts';
import type { Topology } from '../../cluster/membership/topology.ts';
import type { PeerId } from '../../cluster/transport/transport.ts';
import type { MemberView, Ring } from '../../commands/core/deps.ts';
import type { Layout } from '../../model/ring/layout.ts';
import { countPartitions, partitionsOwned } from '../../model/ring/preference-list.ts';

export function ringStatus(ring: RingView, topology: Topology, gossip: Gossip): Ring {
  const { newest, isChanging, selfId } = topology;
  const { owned, first } = countPartitions(newest);
  const members = listedMembers(ring, topology, gossip).flatMap((number): MemberView[] => {
    const member = ring.members[number];
    if (member === undefined) return [];
    const { id } = member;
    const index = newest.members.indexOf(id);
    return [
      {
        ...member,
        zone: newest.zones[index] ?? member.zone,
        weight: newest.weights[index] ?? member.weight,
        state: ring.stateOf(number),
        partitions: owned[index] ?? 0,
        first: first[index] ?? 0,
        pending: countPendingPartitions(id, topology),
      },
    ];
  });
  members.sort((a, b) => (a.id < b.id ? -1 : 1));
  return { version: newest.version, transition: isChanging ? newest.version : 0, selfId, members };
}

/**
 * Returns the active members, plus leaving members that are still handing off data or died before
 * they finished.
 */
function listedMembers(ring: RingView, topology: Topology, gossip: Gossip): readonly number[] {
  const isLeaving = (id: PeerId): boolean => {
    const state = gossip.entry(id)?.state;
    return topology.isKnown(id) && state !== undefined && state !== 'left';
  };
  return ring.members
    .map((_, number) => number)
    .filter((number) => ring.active.includes(number) || isLeaving(ring.idOf(number)));
}

/**
 * Returns the number of partitions that a member has yet to receive. Partial progress is known only
 * for this node.
 */
function countPendingPartitions(id: PeerId, topology: Topology): number {
  const { newest, oldest, selfId, isChanging } = topology;
  if (id === selfId) return topology.pending.length;
  const isBootstrapping = isChanging && topology.progressOf(id).complete < newest.version;
  return isBootstrapping ? countGainedPartitions(oldest, newest, id) : 0;
}

export function countGainedPartitions(before: Layout, now: Layout, id: PeerId): number {
  const held = new Set(partitionsOwned(before, id));
  return partitionsOwned(now, id).filter((partition) => !held.has(partition)).length;
}
