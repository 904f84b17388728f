/**
 * Finds the records that a former owner may drop (replication/handoff/offload.ts) because all
 * current owners have them on disk. Merkle tree leaves are compared first, which is cheap.
 * Individual records are compared only where a leaf differs, usually because of later writes.
 */

import type { PeerId } from '../../cluster/transport/transport.ts';
import type { PagedRecord } from '../../storage/replica/record-pages.ts';
import { leafOf } from './leaves.ts';
import type { Owners } from './owners.ts';
import type { ReaperService } from './reaper-service.ts';
import type { Condemned, LeafHash } from './reaping-messages.ts';

interface Leaving extends Condemned {
  readonly leaf: number;
  readonly record: PagedRecord;
}

/**
 * Returns the records that every one of `peers` holds in the same or a newer version. `peers` must
 * be the owners of all `records`.
 */
export async function heldByAll(
  owners: Owners,
  service: ReaperService,
  peers: readonly PeerId[],
  records: readonly PagedRecord[],
): Promise<ReadonlySet<PagedRecord>> {
  const leaving = records.map((record): Leaving => {
    const { place, row } = record;
    const leaf = leafOf(place.slot, place.hash32);
    const { low, high } = service.hashRow(place, row);
    return { low, high, deed: 'leave', place, seen: record.record.vv, leaf, record };
  });
  const agreed = await owners.agreedLeaves(peers, leavesOf(leaving));
  const same = new Set(agreed.map(({ leaf }) => leaf));
  const rest = leaving.filter(({ leaf }) => !same.has(leaf));
  const held = new Set<Condemned>(await owners.agreed(peers, rest));
  return new Set(
    leaving.filter((one) => same.has(one.leaf) || held.has(one)).map(({ record }) => record),
  );
}

/**
 * Computes leaf hashes from `records`. An owner with the same leaf hash holds exactly these
 * records.
 */
function leavesOf(records: readonly Leaving[]): readonly LeafHash[] {
  const leaves = new Map<number, { leaf: number; low: number; high: number }>();
  for (const { leaf, low, high } of records) {
    const sum = leaves.get(leaf) ?? { leaf, low: 0, high: 0 };
    sum.low ^= low;
    sum.high ^= high;
    leaves.set(leaf, sum);
  }
  return [...leaves.values()];
}
