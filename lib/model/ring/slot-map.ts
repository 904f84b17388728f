/**
 * Presents the layout to Redis Cluster clients. A partition's owners appear as a master and its
 * replicas in preference order, so clients send requests straight to the preferred coordinator
 * (Dynamo 6.4). Members that are down are listed last, so a client that refreshes the map fails
 * over to the next owner and returns after recovery. Adjacent partitions with the same owners are
 * merged into one run.
 *
 * Invariant: the runs are ascending and cover every slot exactly once. Slot maps are immutable.
 */

import { assert } from '../../base/assert.ts';
import type { ClientEndpoint } from './client-endpoint.ts';
import type { Layout } from './layout.ts';
import { type SlotRange, SlotSet } from './slot-set.ts';
import { slotCount } from './slots.ts';

export interface SlotMapMember {
  /** Node ID, as 40 hex digits. */
  readonly id: string;
  /** The host that clients use. */
  readonly host: string;
  readonly port: number;
  readonly peerPort: number;
  /** Absent if the member has not been heard from. */
  readonly announced?: ClientEndpoint;
  readonly state: 'up' | 'suspect' | 'down' | 'joining' | 'leaving';
}

interface SlotRun extends SlotRange {
  /** Indexes into the members; the first is the master. */
  readonly owners: readonly number[];
}

export interface SlotMap {
  /** The version of the layout. */
  readonly version: number;
  /** Index of this node in `members`, or -1 if it is not a member. */
  readonly self: number;
  /**
   * Sorted by ID, so that all nodes report the same order. Includes joining members, which own no
   * slots yet.
   */
  readonly members: readonly SlotMapMember[];
  readonly runs: readonly SlotRun[];
}

/** `members` must include every member of the layout and may include other nodes to report. */
export function createSlotMap(
  layout: Layout,
  members: readonly SlotMapMember[],
  selfId: string,
): SlotMap {
  const sorted = [...members].sort((a, b) => (a.id < b.id ? -1 : 1));
  const indexes = new Map(sorted.map(({ id }, index) => [id, index]));
  const memberIndexes = layout.members.map((id) => {
    const index = indexes.get(id);
    assert(index !== undefined, 'the slot map must include every member of the layout');
    return index;
  });
  const isDown = (index: number): boolean => sorted[index]?.state === 'down';
  const self = indexes.get(selfId) ?? -1;
  return {
    version: layout.version,
    self,
    members: sorted,
    runs: buildRuns(layout, memberIndexes, isDown),
  };
}

function buildRuns(
  { partitions, n, owners }: Layout,
  memberIndexes: readonly number[],
  isDown: (member: number) => boolean,
): readonly SlotRun[] {
  const slotsPerPartition = slotCount / partitions;
  const runs: SlotRun[] = [];
  for (let partition = 0; partition < partitions; partition += 1) {
    const row = Array.from(
      owners.subarray(partition * n, (partition + 1) * n),
      (owner) => memberIndexes[owner] ?? -1,
    );
    const shown = downLast(row, isDown);
    const end = (partition + 1) * slotsPerPartition - 1;
    const before = runs.at(-1);
    if (before !== undefined && isSameRow(before.owners, shown)) {
      runs[runs.length - 1] = { ...before, end };
    } else runs.push({ start: partition * slotsPerPartition, end, owners: shown });
  }
  return runs;
}

/** Moves members that are down to the end, otherwise preserving the order. */
function downLast(row: readonly number[], isDown: (member: number) => boolean): readonly number[] {
  if (!row.some(isDown)) return row;
  return [...row.filter((owner) => !isDown(owner)), ...row.filter(isDown)];
}

function isSameRow(a: readonly number[], b: readonly number[]): boolean {
  return a.length === b.length && a.every((owner, rank) => owner === b[rank]);
}

/**
 * Returns, for each member index, the slot ranges for which it is the master. Adjacent ranges are
 * merged.
 */
export function rangesByMaster({ runs, members }: SlotMap): readonly (readonly SlotRange[])[] {
  const ranges: SlotRange[][] = members.map(() => []);
  for (const { start, end, owners } of runs) {
    const own = ranges[owners[0] ?? -1];
    const before = own?.at(-1);
    if (own === undefined) continue;
    if (before?.end === start - 1) own[own.length - 1] = { start: before.start, end };
    else own.push({ start, end });
  }
  return ranges;
}

/** Returns the slots for which this node is reported as the master. */
export function localMasterSlots(map: SlotMap): SlotSet {
  return SlotSet.of(rangesByMaster(map)[map.self] ?? []);
}
