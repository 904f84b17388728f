/**
 * Gives a leased batch another run after a speculative one, without releasing its locks. It extends the
 * lease and the claim to the new keys, and then loads them while participants execute its remote
 * operations.
 */

import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { noop } from '../../../base/maybe-promise.ts';
import type { RecordKey } from '../../../storage/records/record-key.ts';
import type { Lease } from '../../locks/leases.ts';
import { hasRemoteKeys } from '../../quorum/routes.ts';
import type { RingLoad } from '../load/ring-load.ts';
import type { ParticipantClientDeps } from '../participant/participant-client.ts';
import { exchangeLogs } from '../participant/participant-client.ts';
import type { Batch } from '../requests/batch.ts';

export type LeaseExtensionDeps = ParticipantClientDeps;

/** The part of an extension that depends on the commit mode. */
export interface ExtensionRules {
  /** True if a batch of several requests may keep its locks for another run. */
  mayExtendShared(batch: Batch): boolean;
  /** Claims the batch's new slots. Resolves with false on contention. */
  extendClaim(batch: Batch): MaybePromise<boolean>;
}

/** Returns false if the batch has nothing to run again, or must release its locks first. */
export function extendLease(
  deps: LeaseExtensionDeps,
  rules: ExtensionRules,
  load: RingLoad,
): boolean {
  const { ring } = deps;
  const { batch, records } = load;
  const { deferred, lease, requests, resumeAfter } = batch;
  if (!records.isSpeculative || !lease || !deferred || resumeAfter !== undefined) return false;
  if (ring.isDisputed || deferred.some(({ mode }) => mode !== batch.mode)) return false;
  const isAlone = requests.length === 1;
  if (!isAlone && !rules.mayExtendShared(batch)) return false;
  const mayBeRemote = isAlone && batch.first.maySpanGroups && hasRemoteKeys(ring);
  const isUsable = ({ slot }: RecordKey): boolean =>
    ring.isOwner(slot) || (mayBeRemote && ring.countUp(ring.ownersOf(slot)) > 0);
  if (!deferred.every(({ recordKeys }) => recordKeys.every(isUsable))) return false;
  const checked = new Set(load.checkedKeys.map(({ id }) => id));
  batch.restart(deferred);
  if (mayBeRemote) batch.excludeRemoteKeys(ring);
  // Participants use this time too, so it must not change between runs.
  if (batch.localKeys.length < batch.recordKeys.length) batch.nowMs = records.nowMs;
  load.suspend();
  void lockAndResume(deps, rules, load, lease, checked);
  return true;
}

async function lockAndResume(
  deps: LeaseExtensionDeps,
  rules: ExtensionRules,
  load: RingLoad,
  lease: Lease,
  checked: ReadonlySet<string>,
): Promise<void> {
  const { batch } = load;
  const { first: request, localKeys, nowMs, recordKeys } = batch;
  const isLocked = (await lease.tryExtend(recordKeys)) && !load.isClosed;
  if (!isLocked || !(await rules.extendClaim(batch)) || load.isClosed) {
    load.lockAgain();
    return;
  }
  const logs = request.remoteLogs;
  const exchange =
    logs && nowMs !== undefined ? exchangeLogs(deps, { request, logs, lease, nowMs }) : undefined;
  exchange?.catch(noop);
  load.resume(
    localKeys.filter(({ id }) => !checked.has(id)),
    exchange,
  );
}
