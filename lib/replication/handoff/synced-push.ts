/**
 * Sends a record to its owners, which acknowledge only after syncing it to disk. Only then may the
 * sender delete its copy (rule: sync before delete).
 */

import { andThen, Deferred } from '../../base/maybe-promise.ts';
import type { RingView } from '../../cluster/leadership/ring-view.ts';
import { peerKinds } from '../../cluster/transport/peer-messages.ts';
import type { Transport } from '../../cluster/transport/transport.ts';
import type { Record } from '../../model/causal/record.ts';
import { decodeRecord } from '../../model/causal/record-codec.ts';
import type { Store } from '../../storage/engine/store.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import { delayedMergeAccess, isPeerCorruptionError } from '../quorum/damage-tracker.ts';
import { timeoutForSize } from '../messaging/deadlines.ts';
import type { OperationSettings } from '../quorum/deps.ts';
import { headerForWrite } from '../messaging/message-header.ts';
import {
  decodeReplicate,
  encodeReplicate,
  replicateFlags,
} from '../messaging/replicate-messages.ts';

/** Extra timeout to allow for the owners' fsync. */
const fsyncTimeoutMs = 5000;

/**
 * Resolves once all `owners`, which may include this node, have the record on disk. Rejects with
 * the first PeerError or StoreError. `record` is borrowed for the current tick.
 */
export function pushRecordDurably(
  deps: {
    readonly replica: Replica;
    readonly ring: RingView;
    readonly settings: () => OperationSettings;
    readonly store: Store;
    readonly transport: Transport;
  },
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
