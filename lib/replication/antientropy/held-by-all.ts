/**
 * Finds the records that a former owner may drop (replication/handoff/partition-cleanup.ts) because all
 * current owners have them on disk. Merkle tree leaves are compared first, which is cheap.
 * Individual records are compared only where a leaf differs, usually because of later writes.
 */

import type { PeerId } from '../../cluster/transport/transport.ts';
import type { PagedRecord } from '../../storage/replica/record-pages.ts';
import { leafIndexOf } from './leaves.ts';
import type { ReaperClient } from './reaper-client.ts';
import type { LeafHash, PurgeEntry } from './reaper-messages.ts';
import type { ReaperService } from './reaper-service.ts';

interface DropCandidate extends PurgeEntry {
  readonly leaf: number;
  readonly record: PagedRecord;
}

/**
 * Returns the records that every one of `peers` holds in the same or a newer version. `peers` must
 * be the owners of all `records`.
 */
export async function findHeldByAllOwners(
  owners: ReaperClient,
  service: ReaperService,
  peers: readonly PeerId[],
  records: readonly PagedRecord[],
): Promise<ReadonlySet<PagedRecord>> {
  const candidates = records.map((record): DropCandidate => {
    const { recordKey, row } = record;
    const leaf = leafIndexOf(recordKey.slot, recordKey.hash32);
    const { low, high } = service.hashRow(recordKey, row);
    return { low, high, action: 'leave', recordKey, seen: record.record.vv, leaf, record };
  });
  const agreed = await owners.agreedLeaves(peers, computeLeafHashes(candidates));
  const same = new Set(agreed.map(({ leaf }) => leaf));
  const rest = candidates.filter(({ leaf }) => !same.has(leaf));
  const held = new Set<PurgeEntry>(await owners.agreed(peers, rest));
  return new Set(
    candidates
      .filter((candidate) => same.has(candidate.leaf) || held.has(candidate))
      .map(({ record }) => record),
  );
}

/**
 * Computes leaf hashes from `records`. An owner with the same leaf hash holds exactly these
 * records.
 */
function computeLeafHashes(records: readonly DropCandidate[]): readonly LeafHash[] {
  const leaves = new Map<number, { leaf: number; low: number; high: number }>();
  for (const { leaf, low, high } of records) {
    const sum = leaves.get(leaf) ?? { leaf, low: 0, high: 0 };
    sum.low ^= low;
    sum.high ^= high;
    leaves.set(leaf, sum);
  }
  return [...leaves.values()];
}
