/**
 * Performs the quorum read that precedes a write. If a coordinator died while replicating, for
 * example in a ring-wide power failure, its last write may exist on only one member or still be in
 * flight. Half of a transaction would be lost if the next write saw it on one key and missed it on
 * another.
 *
 * The read therefore waits for the last messages of a failed member. It also queries all live
 * owners instead of R for a while after a process stops or starts, and while any owner may have
 * lost records.
 */

import { isPromise, type MaybePromise } from '../../base/maybe-promise.ts';
import type { FailedPeerDrain } from '../../cluster/leadership/peer-drain.ts';
import type { RingView } from '../../cluster/leadership/ring-view.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import type { DamageTracker } from '../quorum/damage-tracker.ts';
import type { TermsView } from '../quorum/deps.ts';
import type { SloppyWriteTracker } from '../quorum/sloppy-write-tracker.ts';

/** An owner that has coordinated for this long is not part of a ring-wide restart in progress. */
const establishedMs = 1000;

interface ReadBeforeWriteDeps {
  readonly damage: DamageTracker;
  readonly sloppyWrites: SloppyWriteTracker;
  readonly lastMessages: Pick<FailedPeerDrain, 'hasRecentDisconnect' | 'allDrained'>;
  readonly ring: RingView;
  readonly terms: TermsView;
}

/** Reads from `preferredR` owners if that many respond, and from at least `r`. */
export function readBeforeWrite<T>(
  deps: ReadBeforeWriteDeps,
  recordKey: RecordKey,
  quorum: { readonly r: number; readonly preferredR: number },
  read: (r: number) => MaybePromise<T>,
): MaybePromise<T> {
  const { lastMessages, ring } = deps;
  const { r, preferredR } = quorum;
  const { allDrained } = lastMessages;
  if (isPromise(allDrained))
    return allDrained.then(() => readBeforeWrite(deps, recordKey, quorum, read));
  const owners = ring.ownersOf(recordKey.slot);
  const readUpTo = (count: number): MaybePromise<T> => {
    if (count <= r) return read(r);
    const result = read(count);
    // An owner may fail during the read, so retry with one fewer.
    return isPromise(result) ? result.then(undefined, () => readUpTo(count - 1)) : result;
  };
  return readUpTo(countOwnersToRead(deps, owners, preferredR));
}

/** Suspect owners are left out, because they would block every write until they are marked down. */
export function countOwnersToRead(
  { damage, lastMessages, ring, sloppyWrites, terms }: ReadBeforeWriteDeps,
  owners: readonly number[],
  preferredR: number,
): number {
  let up = 0;
  for (const owner of owners) if (ring.status(owner) === 'up') up += 1;
  if (sloppyWrites.areUndelivered) return up;
  const isStable = !terms.hasRecentStart && !lastMessages.hasRecentDisconnect;
  if (isStable && !damage.isPossibleAmong(owners)) return Math.min(up, preferredR);
  // An owner that is still starting is slow. If the others have been serving without it, they go on
  // doing so until it coordinates.
  const serving = owners.filter(
    (owner) => ring.status(owner) === 'up' && ring.isCoordinating(owner),
  );
  const isQuorum = serving.length >= preferredR && 2 * serving.length > owners.length;
  const isEstablished = (owner: number): boolean => !terms.hasChangedWithin(owner, establishedMs);
  const sufficeAlone = isQuorum && serving.includes(ring.self) && serving.every(isEstablished);
  return sufficeAlone && !damage.isPossibleAmong(serving) ? serving.length : up;
}
