/** Implements WAIT for one key: computes a lower bound on the number of up-to-date replicas. */

import { RedisError } from '../../base/errors.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import { peerKinds } from '../../cluster/transport/peer-messages.ts';
import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import { emptyRecord, mergeRecords, type Record } from '../../model/causal/record.ts';
import { coversDot } from '../../model/causal/version-vector.ts';
import { holdsCollection, withoutFlushed } from '../../model/causal/visibility.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import { queryAllMembers } from '../messaging/query-members.ts';
import type { PeerCallDeps } from '../quorum/deps.ts';
import { decodeReadResponse } from '../reads/read-messages.ts';
import { collectKeyReports, encodeFullReadRequest, type KeyReportDeps } from './explain.ts';
import { countMatchingReplicas } from './slot-replica-count.ts';

type ReplicaCountDeps = PeerCallDeps & KeyReportDeps;

/**
 * Counts the owners that have every write to the key known to any reachable member, including
 * hints. `w` is the quorum with which the key's elements were written.
 */
export async function countKeyReplicas(
  deps: ReplicaCountDeps,
  recordKey: RecordKey,
  w: number,
): Promise<number> {
  const { ring, replica, hints } = deps;
  const owners = ring.ownersOf(recordKey.slot);
  const targets = owners.map((owner) => ring.idBytesOf(owner));
  const responses = await queryAllMembers(
    deps,
    peerKinds.read,
    encodeFullReadRequest(deps, recordKey),
    {
      runLocally: (): MaybePromise<Record | undefined> =>
        ring.isOwner(recordKey.slot)
          ? replica.readRecord(recordKey)
          : hints.read(targets, recordKey, 'any'),
      decode: (body): Record | undefined => {
        const response = decodeReadResponse(body);
        return response.kind === 'record' ? response.record : undefined;
      },
    },
  );
  const known = responses.flatMap(({ response }) => (response === undefined ? [] : [response]));
  const ownerResponses = responses.filter(({ member }) => owners.includes(member));
  if (ownerResponses.length === 0) throw new RedisError('CLUSTERDOWN need 1 replica, 0 reachable');
  const merged = known.reduce(mergeRecords, emptyRecord);
  const isComplete = (record: Record): boolean =>
    isUpToDate(merged, record, replica.flushed.of(recordKey.db));
  const count = ownerResponses.filter(
    ({ response }) => response !== undefined && isComplete(response),
  ).length;
  if (count <= w || !holdsCollection(merged)) return count;
  return Math.min(count, await countElementReplicas(deps, recordKey, w));
}

/**
 * True if `record` is up to date with `merged`, the merge of all replicas. Flushed siblings are
 * ignored, because owners drop them at different times.
 */
function isUpToDate(merged: Record, record: Record, flushTimestamp: Timestamp): boolean {
  const hasSeenAll = merged.vv.every(
    (dot) => dot.timestamp <= flushTimestamp || coversDot(record.vv, dot),
  );
  const count = (one: Record): number => withoutFlushed(one, flushTimestamp).siblings.length;
  return hasSeenAll && count(record) === count(merged);
}

/**
 * A collection's metadata record does not reflect its elements, so this compares slot hashes
 * instead.
 */
async function countElementReplicas(
  deps: ReplicaCountDeps,
  recordKey: RecordKey,
  w: number,
): Promise<number> {
  const known = await collectKeyReports(deps, recordKey);
  const owners = deps.ring.ownersOf(recordKey.slot);
  const hashes = owners.flatMap((owner) => known.get(owner)?.slotHash ?? []);
  return Math.max(w, countMatchingReplicas(hashes, owners.length, w));
}
