/** The records of a transaction that lie in one partition, and their progress toward W copies. */

import type { RingView } from '../../cluster/leadership/ring-view.ts';
import { WriteQuorumTracker } from '../quorum/write-quorum-tracker.ts';
import type { OutgoingRecord } from './commit-messages.ts';

const noMembers: readonly number[] = [];

export class PartitionWrite {
  readonly records: readonly OutgoingRecord[];
  readonly slot: number;
  readonly quorum: WriteQuorumTracker;
  /** The owners in all layouts that the write has seen. */
  owners: readonly number[];
  /** Owners for which a hint has been sent or stored. */
  hintedOwners = noMembers;
  /** A fallback stands in for at most one owner. */
  usedFallbacks = noMembers;
  /** True if a hint was acknowledged before the outcome was known. */
  countsHint = false;

  constructor(ring: RingView, records: readonly OutgoingRecord[], w: number) {
    this.records = records;
    this.slot = records[0]?.recordKey.slot ?? 0;
    const sets = ring.ownerSets(this.slot);
    this.quorum = new WriteQuorumTracker(w, sets);
    this.owners = sets.length === 1 ? (sets[0] ?? noMembers) : [...new Set(sets.flat())];
  }

  /** Requires a quorum in the current layouts too, and returns the owners that this adds. */
  extend(ring: RingView): readonly number[] {
    const before = this.owners;
    for (const owners of ring.ownerSets(this.slot)) {
      this.quorum.add(owners);
      this.owners = [...new Set([...this.owners, ...owners])];
    }
    return this.owners.slice(before.length);
  }

  /** Returns an unused fallback for the owner that is up. */
  nextFallback(ring: RingView, owner: number): number | undefined {
    return ring
      .hintHoldersOf(this.slot, owner)
      .find((member) => !this.usedFallbacks.includes(member) && ring.status(member) === 'up');
  }
}

export function splitByPartition(
  ring: RingView,
  records: readonly OutgoingRecord[],
  w: number,
): readonly PartitionWrite[] {
  const slot = records[0]?.recordKey.slot;
  if (records.length === 1 || records.every(({ recordKey }) => recordKey.slot === slot))
    return [new PartitionWrite(ring, records, w)];
  const byPartition = new Map<number, OutgoingRecord[]>();
  for (const record of records) {
    const partition = ring.partitionOf(record.recordKey.slot);
    const own = byPartition.get(partition);
    if (own === undefined) byPartition.set(partition, [record]);
    else own.push(record);
  }
  return [...byPartition.values()].map((own) => new PartitionWrite(ring, own, w));
}
