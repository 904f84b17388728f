/**
 * Sloppy quorum rules, for when most owners of a transaction's keys are down.
 *
 * Owners that come back execute writes before they have received their hints. A change held only in
 * hints may therefore be overwritten, as can happen to a single INCR. A transaction that updated two
 * keys could lose half its effect, changing the total of two accounts, so it requires
 * acknowledgements from real owners.
 */

import type { RedisError } from '../../base/errors.ts';
import type { RingView } from '../../cluster/leadership/ring-view.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import type { StagedRow } from '../../storage/replica/record-store.ts';
import type { OperationSettings } from '../coordinator/common/deps.ts';
import { tooFewReplicasError } from '../coordinator/common/quorum-errors.ts';
import type { Batch } from './batch.ts';
import type { WriteRequest } from './write-request.ts';

interface SloppyQuorumDeps {
  readonly ring: RingView;
  readonly settings: () => OperationSettings;
}

/**
 * True if hints for these changes may count toward W. Hints for elements never do, because reads do
 * not consult them.
 */
export function allowsSloppyQuorum(
  deps: SloppyQuorumDeps,
  rows: readonly StagedRow[],
  request: WriteRequest,
): boolean {
  if (!rows.every(({ recordKey }) => !recordKey.isElement && hasFallbacks(deps, recordKey)))
    return false;
  return rows.filter(({ recordKey }) => !request.ignoresValue(recordKey)).length <= 1;
}

/** Returns the error for the client if owners and fallbacks together cannot provide W copies. */
export function sloppyQuorumError(
  { ring, settings }: SloppyQuorumDeps,
  slot: number,
  w: number,
): RedisError | undefined {
  for (const owners of ring.ownerSets(slot)) {
    const needed = Math.min(w, owners.length);
    const up = ring.countWritable(owners);
    if (up >= needed) continue;
    const unavailable = owners.filter((owner) => !ring.acceptsWrites(owner));
    const fallbacks = new Set(
      settings().strict ? [] : unavailable.flatMap((owner) => ring.hintHoldersOf(slot, owner)),
    );
    const reachable = up + Math.min(ring.countWritable([...fallbacks]), unavailable.length);
    if (reachable < needed) return tooFewReplicasError(needed, reachable);
  }
  return undefined;
}

/**
 * Returns a key's read quorum: the highest R in the batch. It is lowered to the number of live owners
 * if all the requests only overwrite the key.
 */
export function batchReadQuorum(
  deps: SloppyQuorumDeps,
  batch: Batch,
  recordKey: RecordKey,
): number {
  const { ring, settings } = deps;
  const r = Math.max(batch.maxR, batch.usesDefaultR ? settings().quorum(recordKey.db).r : 1);
  const up = ring.countUp(ring.ownersOf(recordKey.slot));
  if (up >= r || !hasFallbacks(deps, recordKey)) return r;
  return batch.requests.every((request) => request.ignoresValue(recordKey)) ? up : r;
}

function hasFallbacks({ ring, settings }: SloppyQuorumDeps, { slot }: RecordKey): boolean {
  return !settings().strict && ring.fallbacksOf(slot).length > 0;
}
