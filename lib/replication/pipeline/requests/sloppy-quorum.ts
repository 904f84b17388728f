/**
 * Decides what may be written while most owners of a key are down (rule: sloppy writes).
 *
 * Owners that come back execute writes before they have received their hints, so a change held only
 * in hints must be able to merge with those writes. There are two cases:
 *
 * - The request has the read quorum that it needs, and modifies at most one string. With two, it could
 *   lose half its effect.
 * - The command table declares its effect to be independent of missing data (quorum-policy.ts). It
 *   then needs no read quorum either.
 */

import type { RedisError } from '../../../base/errors.ts';
import type { RingView } from '../../../cluster/leadership/ring-view.ts';
import type { RecordKey } from '../../../storage/records/record-key.ts';
import { isPackedRow } from '../../../storage/records/stored-record.ts';
import type { StagedRow } from '../../../storage/replica/record-store.ts';
import { isStrict } from '../../operations/quorum-policy.ts';
import type { DamageTracker } from '../../quorum/damage-tracker.ts';
import type { OperationSettings } from '../../quorum/deps.ts';
import { tooFewReplicasError } from '../../quorum/quorum-errors.ts';
import { fallbackRoutes, ownerRoutes } from '../../quorum/routes.ts';
import type { Batch } from './batch.ts';
import type { WriteRequest } from './write-request.ts';

interface SloppyQuorumDeps {
  readonly ring: RingView;
  readonly settings: () => OperationSettings;
}

type PolicyRequest = Pick<WriteRequest, 'policy' | 'recordKeys'>;

/** True if the request may do without a quorum of owners. */
export function mayBeSloppy(
  deps: SloppyQuorumDeps,
  { policy, recordKeys }: PolicyRequest,
): boolean {
  if (policy.sloppy === 'nowhere') return false;
  return !recordKeys.some(({ db }) => isStrict(deps, policy, db));
}

/** Returns the fallbacks that may execute a request because no owner can, best first. */
export function sloppyFallbacks(deps: SloppyQuorumDeps, request: PolicyRequest): readonly number[] {
  const { policy, recordKeys } = request;
  const [first] = recordKeys;
  if (first === undefined || recordKeys.some(({ slot }) => slot !== first.slot)) return [];
  if (policy.sloppy !== 'anywhere' || !mayBeSloppy(deps, request)) return [];
  return ownerRoutes(deps, first).length > 0 ? [] : fallbackRoutes(deps, first);
}

/** True if hints for these changes may count toward W. */
export function allowsSloppyQuorum(
  deps: SloppyQuorumDeps,
  rows: readonly StagedRow[],
  request: WriteRequest,
): boolean {
  if (!rows.every(({ recordKey }) => hasFallbacks(deps, request, recordKey))) return false;
  return isStringWrite(rows, request) || mayBeSloppy(deps, request);
}

/** True if the rows are whole keys, of which at most one depends on its old value. */
export function isStringWrite(rows: readonly StagedRow[], request: WriteRequest): boolean {
  if (rows.some(({ recordKey, row }) => recordKey.isElement || isPackedRow(row))) return false;
  return rows.filter(({ recordKey }) => !request.ignoresValue(recordKey)).length <= 1;
}

/** Returns the error for the client if owners and fallbacks together cannot provide W copies. */
export function sloppyQuorumError(
  deps: SloppyQuorumDeps,
  { policy }: PolicyRequest,
  { db, slot }: RecordKey,
  w: number,
): RedisError | undefined {
  const { ring } = deps;
  for (const owners of ring.ownerSets(slot)) {
    const needed = Math.min(w, owners.length);
    const up = ring.countWritable(owners);
    if (up >= needed) continue;
    const unavailable = owners.filter((owner) => !ring.acceptsWrites(owner));
    const fallbacks = new Set(
      isStrict(deps, policy, db)
        ? []
        : unavailable.flatMap((owner) => ring.hintHoldersOf(slot, owner)),
    );
    const reachable = up + Math.min(ring.countWritable([...fallbacks]), unavailable.length);
    if (reachable < needed) return tooFewReplicasError(needed, reachable);
  }
  return undefined;
}

/** True if the requests only overwrite the key, and so may read fewer than R owners. */
export function onlyOverwrite(
  deps: SloppyQuorumDeps,
  { requests }: Batch,
  recordKey: RecordKey,
): boolean {
  return requests.every(
    (request) => hasFallbacks(deps, request, recordKey) && request.ignoresValue(recordKey),
  );
}

/**
 * True if the batch may go on without the key's read quorum. A write needs W reachable nodes, and a read
 * needs an intact local copy (rule: sloppy reads).
 */
export function maySkipReadQuorum(
  deps: SloppyQuorumDeps & { readonly damage: DamageTracker },
  batch: Batch,
  recordKey: RecordKey,
): boolean {
  const { damage, ring, settings } = deps;
  const { configuredW } = settings().quorum(recordKey.db);
  return batch.requests.every((request) => {
    if (request.access !== 'modify') return true;
    if (!mayBeSloppy(deps, request)) return false;
    if (request.policy.sloppy === 'read')
      return !damage.isPossible && ring.ownersOf(recordKey.slot).includes(ring.self);
    return sloppyQuorumError(deps, request, recordKey, request.w ?? configuredW) === undefined;
  });
}

function hasFallbacks(
  deps: SloppyQuorumDeps,
  { policy }: PolicyRequest,
  { db, slot }: RecordKey,
): boolean {
  return !isStrict(deps, policy, db) && deps.ring.fallbacksOf(slot).length > 0;
}
