/**
 * Sends records to their owners, which acknowledge only after syncing them to disk. Only then may the
 * sender delete its copy (rule: sync before delete).
 */

import type { MaybePromise } from '../../base/maybe-promise.ts';
import { andThen, Deferred } from '../../base/maybe-promise.ts';
import type { RingView } from '../../cluster/leadership/ring-view.ts';
import { peerKinds } from '../../cluster/transport/peer-messages.ts';
import type { Transport } from '../../cluster/transport/transport.ts';
import type { Record } from '../../model/causal/record.ts';
import { decodeRecord } from '../../model/causal/record-codec.ts';
import type { Store } from '../../storage/engine/store.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import type { Hint } from '../../storage/replica/hint-store.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import { timeoutForSize } from '../messaging/deadlines.ts';
import { headerForWrite } from '../messaging/message-header.ts';
import {
  decodeReplicate,
  encodeReplicate,
  replicateFlags,
} from '../messaging/replicate-messages.ts';
import { delayedMergeAccess, isPeerCorruptionError } from '../quorum/damage-tracker.ts';
import type { OperationSettings } from '../quorum/deps.ts';
import { commitStatus, encodeCommit, type OutgoingRecord } from './commit-messages.ts';

/** Extra timeout to allow for the owners' fsync. */
const fsyncTimeoutMs = 5000;
/** A larger message would stall its receiver. */
const maxAtomicBytes = 64 * 1024 * 1024;

interface SyncedPushDeps {
  readonly replica: Replica;
  readonly ring: RingView;
  readonly settings: () => OperationSettings;
  readonly store: Store;
  readonly transport: Transport;
}

/**
 * Like `pushRecordDurably`, for records that each owner should store atomically. An owner that has not
 * synced them as one transaction gets them one by one, which also tells why it has refused them.
 */
export async function pushTransactionDurably(
  deps: SyncedPushDeps,
  records: readonly Pick<Hint, 'recordKey' | 'record' | 'row'>[],
  owners: readonly number[],
): Promise<void> {
  const bytes = records.reduce((sum, { row }) => sum + row.length, 0);
  const isAtomic = records.length > 1 && bytes <= maxAtomicBytes;
  const unsynced = isAtomic ? await commitDurably(deps, records, owners) : owners;
  if (unsynced.length === 0) return;
  await Promise.all(
    records.map(({ recordKey, record }) => pushRecordDurably(deps, recordKey, record, unsynced)),
  );
}

/** Returns the owners that may not have the transaction on disk. */
async function commitDurably(
  deps: SyncedPushDeps,
  records: readonly OutgoingRecord[],
  owners: readonly number[],
): Promise<readonly number[]> {
  const { replica, ring, transport } = deps;
  const header = {
    layout: ring.version,
    leaseId: 0,
    pop: undefined,
    reportsUnseen: false,
    isSynced: true,
  };
  const body = encodeCommit(header, records, replica.flushed);
  const timeoutMs = fsyncTimeoutMs + timeoutForSize(deps, body.length);
  const push = (owner: number): MaybePromise<boolean> => {
    if (owner === ring.self) return false;
    return transport
      .call(ring.idOf(owner), peerKinds.commit, body, timeoutMs)
      .then(([status]) => status === commitStatus.stored && ring.supports(owner, 'version-0.4'));
  };
  const areSynced = await Promise.all(owners.map(push));
  return owners.filter((_, at) => !areSynced[at]);
}

/**
 * Resolves once all `owners`, which may include this node, have the record on disk. Rejects with
 * the first PeerError or StoreError. `record` is borrowed for the current tick.
 */
export function pushRecordDurably(
  deps: SyncedPushDeps,
  recordKey: RecordKey,
  record: Record,
  owners: readonly number[],
): Promise<unknown> {
  const { ring, transport, replica, store } = deps;
  const body = encodeReplicate(headerForWrite(deps, recordKey), replicateFlags.synced, record);
  const timeoutMs = fsyncTimeoutMs + timeoutForSize(deps, body.length);
  const send = (owner: number, bytes: Buffer): PromiseLike<unknown> =>
    transport.call(ring.idOf(owner), peerKinds.replicate, bytes, timeoutMs);
  const pushes = owners.map((owner): PromiseLike<unknown> => {
    if (owner !== ring.self) return send(owner, body);
    const held = new Deferred<void>();
    held.resolveWith(() =>
      andThen(replica.mergeIfFits(recordKey, record, delayedMergeAccess(ring)), () => store.sync()),
    );
    return held;
  });
  return Promise.all(pushes).catch(async (error: unknown) => {
    const includesAllOwners = owners.length === allOwnersOf(deps, recordKey.slot).length;
    if (includesAllOwners && isPeerCorruptionError(error) && (await areAllCorrupt(pushes))) {
      // This is the last intact copy, so overwrite the corrupt ones. The next attempt can then
      // succeed.
      const last = decodeRecord(decodeReplicate(body).bytes);
      const repair = encodeReplicate(headerForWrite(deps, recordKey), 0, last);
      await Promise.all(owners.map((owner) => send(owner, repair)));
    }
    throw error;
  });
}

async function areAllCorrupt(pushes: readonly PromiseLike<unknown>[]): Promise<boolean> {
  const results = await Promise.allSettled(pushes);
  return results.every(
    (result) => result.status === 'rejected' && isPeerCorruptionError(result.reason),
  );
}

/** All owners of the slot in the active layouts. */
export function allOwnersOf(
  { ring }: { readonly ring: RingView },
  slot: number,
): readonly number[] {
  return [...new Set(ring.ownerSets(slot).flat())];
}
