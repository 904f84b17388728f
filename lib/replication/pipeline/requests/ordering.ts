/** Chooses between ordered and direct commit (docs/internals/ordered-commit.md). */

import { peerErrorTexts } from '../../../base/error-codes.ts';
import { RedisError } from '../../../base/errors.ts';
import { majorityOf } from '../../../cluster/membership/paxos.ts';
import type { RecordKey } from '../../../storage/records/record-key.ts';
import { isStrict } from '../../operations/quorum-policy.ts';
import type { Consensus } from '../../ordered/consensus.ts';
import type { PeerCallDeps } from '../../quorum/deps.ts';
import { isFenceable } from '../../quorum/fencing.ts';
import { isPlainSet } from './key-request.ts';
import type { WriteRequest } from './write-request.ts';

/** Asks the client's node to send the request again for a direct commit. Nothing was written. */
export const needsDirectCommit: RedisError = new RedisError(
  peerErrorTexts.needsDirectCommit,
  'needs-direct',
);

export interface OrderingDeps extends Pick<PeerCallDeps, 'ring' | 'settings'> {
  readonly consensus: Pick<Consensus, 'hasMajority'>;
}

/** Writes with a causal context are meant to be concurrent, so they are never ordered. */
export function shouldOrder(
  deps: OrderingDeps,
  request: WriteRequest,
  recordKeys: readonly RecordKey[],
): boolean {
  const { access, isReadOnly, policy, retries, w } = request;
  if (access === 'context' || policy.isDirect || retries?.needsDirectCommit) return false;
  let isFenced = false;
  let lastDb = -1;
  for (const { db } of recordKeys) {
    if (db === lastDb) continue;
    lastDb = db;
    const r = isReadOnly ? (request.r ?? deps.settings().quorum(db).r) : undefined;
    if (!isFenceable(deps, db, policy.strict, r, w)) continue;
    if (isStrict(deps, policy, db)) return true;
    isFenced = true;
  }
  if (!isFenced) return false;
  for (const { slot } of recordKeys)
    if (goesSloppy(deps, request, slot)) return dependsOnFencedKey(deps, request, recordKeys);
  return true;
}

/** A key that has a majority stays fenced, so such a request is refused (rule: going sloppy). */
function dependsOnFencedKey(
  deps: OrderingDeps,
  request: WriteRequest,
  recordKeys: readonly RecordKey[],
): boolean {
  if (needsNoFence(deps, request)) return false;
  return recordKeys.some(
    (key) => !request.ignoresValue(key) && !goesSloppy(deps, request, key.slot),
  );
}

/** True if the request may use the slot unfenced, because it lacks a majority (rule: going sloppy). */
function goesSloppy(deps: OrderingDeps, request: WriteRequest, slot: number): boolean {
  const { consensus, ring } = deps;
  if (consensus.hasMajority(slot)) return false;
  const owners = ring.ownersOf(slot);
  if (ring.countWritable(owners) < majorityOf(owners.length)) return true;
  return needsNoFence(deps, request);
}

/**
 * True if the request may use direct commit on a slot that has a majority of its own, but depends on a
 * second group without one. Any other request would find its quorum there, and could grant a lock twice.
 */
export function needsNoFence(
  deps: Pick<PeerCallDeps, 'settings'>,
  { access, isReadOnly, policy, recordKeys }: WriteRequest,
): boolean {
  if (recordKeys.some(({ db }) => isStrict(deps, policy, db))) return false;
  return isReadOnly || access === 'overwrite' || policy.sloppy !== 'nowhere';
}

/** True for a plain SET whose coordinator may commit it directly, without a receipt (rule: plain SET). */
export function mayGoUnfenced(
  deps: Pick<PeerCallDeps, 'settings'>,
  request: WriteRequest,
): boolean {
  return isPlainSet(request) && !isStrict(deps, request.policy, request.recordKey.db);
}
