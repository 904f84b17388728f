/** Chooses between ordered and direct commit (docs/internals/ordered-commit.md). */

import { peerErrorTexts } from '../../../base/error-codes.ts';
import { RedisError } from '../../../base/errors.ts';
import type { RecordKey } from '../../../storage/records/record-key.ts';
import { usesOrderedCommit } from '../../operations/quorum-policy.ts';
import type { PeerCallDeps } from '../../quorum/deps.ts';
import type { WriteRequest } from './write-request.ts';

/** Asks the client's node to send the request again for a direct commit. Nothing was written. */
export const needsDirectCommit: RedisError = new RedisError(
  peerErrorTexts.needsDirectCommit,
  'needs-direct',
);

/** Writes with a causal context are meant to be concurrent, so they are never ordered. */
export function shouldOrder(
  deps: Pick<PeerCallDeps, 'settings'>,
  { access, policy, r, w }: WriteRequest,
  recordKeys: readonly RecordKey[],
): boolean {
  if (access === 'context' || policy.isDirect) return false;
  let lastDb = -1;
  for (const { db } of recordKeys) {
    if (db !== lastDb && usesOrderedCommit(deps, db, policy.strict, r, w)) return true;
    lastDb = db;
  }
  return false;
}
