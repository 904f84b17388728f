/** Decides which requests are fenced (rule: fenced by default). */

import type { RecordKey } from '../../storage/records/record-key.ts';
import type { PeerCallDeps } from './deps.ts';

type FencingDeps = Pick<PeerCallDeps, 'ring' | 'settings'>;

/**
 * True if a request with these quorums is fenced while a majority of its owners is up. A write passes
 * no `r`, because it reads a majority in any case.
 */
export function isFenceable(
  { ring, settings }: FencingDeps,
  db: number,
  strict: boolean | undefined,
  r: number | undefined,
  w: number | undefined,
): boolean {
  const quorum = settings().quorum(db);
  const { n } = quorum;
  if (n < 2 || 2 * Math.min(r ?? n, w ?? quorum.w) <= n) return false;
  return (strict ?? quorum.strict) || ring.fencesByDefault();
}

/** True if a read from `r` nodes counts only owners, and so cannot miss a fenced write. */
export function countsOnlyOwners(
  deps: FencingDeps,
  { db, slot }: RecordKey,
  strict: boolean | undefined,
  r: number,
): boolean {
  const { ring, settings } = deps;
  if (strict ?? settings().quorum(db).strict) return true;
  return isFenceable(deps, db, false, r, undefined) && ring.countUp(ring.ownersOf(slot)) >= r;
}
