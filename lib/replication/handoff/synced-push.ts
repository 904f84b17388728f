/**
 * Sends a record to its owners, which acknowledge only after syncing it to disk. Only then may the
 * sender delete its copy (rule: sync before delete).
 */
import { andThen, Deferred } from '../../base/later.ts';
import type { RingView } from '../../cluster/leadership/ring-view.ts';
import type { Transport } from '../../cluster/transport/transport.ts';
import type { Record } from '../../model/causal/record.ts';
import { decodeRecord } from '../../model/causal/record-codec.ts';
import type { Store } from '../../storage/engine/store.ts';
import type { RecordKey } from '../../storage/records/place.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import { accessOfLate, isCorruptThere } from '../coordinator/common/damage.ts';
import { timeoutFor } from '../coordinator/common/deadlines.ts';
import { writeHead } from '../coordinator/common/heads.ts';
import type { OperationSettings } from '../coordinator/common/parts.ts';
import { peerKinds } from '../coordinator/common/peer-kinds.ts';
import {
  decodeReplicate,
  encodeReplicate,
  replicateFlags,
} from '../coordinator/common/replicate-messages.ts';

/** Extra timeout to allow for the owners' fsync. */
const diskMs = 5000;

/**
 * Resolves once all `owners`, which may include this node, have the record on disk. Rejects with
 * the first PeerError or StoreError. `record` is borrowed for the current tick.
 */
export function pushSynced(
  parts: {
    readonly replica: Replica;
    readonly ring: RingView;
    readonly settings: () => OperationSettings;
    readonly store: Store;
    readonly transport: Transport;
  },
  place: RecordKey,
  record: Record,
  owners: readonly number[],
): Promise<unknown> {
  const { ring, transport, replica, store } = parts;
  const body = encodeReplicate(writeHead(parts, place), replicateFlags.synced, record);
  const timeoutMs = diskMs + timeoutFor(parts, body.length);
  const send = (owner: number, bytes: Buffer): PromiseLike<unknown> =>
    transport.call(ring.idOf(owner), peerKinds.replicate, bytes, timeoutMs);
  const pushes = owners.map((owner): PromiseLike<unknown> => {
    if (owner !== ring.self) return send(owner, body);
    const held = new Deferred<void>();
    held.resolveWith(() =>
      andThen(replica.mergeIfFits(place, record, accessOfLate(ring)), () => store.sync()),
    );
    return held;
  });
  return Promise.all(pushes).catch(async (error: unknown) => {
    const areAll = owners.length === allOwnersOf(parts, place.slot).length;
    if (areAll && isCorruptThere(error) && (await areCorrupt(pushes))) {
      // This is the last intact copy, so overwrite the corrupt ones. The next attempt can then
      // succeed.
      const last = decodeRecord(decodeReplicate(body).bytes);
      const repair = encodeReplicate(writeHead(parts, place), 0, last);
      await Promise.all(owners.map((owner) => send(owner, repair)));
    }
    throw error;
  });
}

async function areCorrupt(pushes: readonly PromiseLike<unknown>[]): Promise<boolean> {
  const ends = await Promise.allSettled(pushes);
  return ends.every((end) => end.status === 'rejected' && isCorruptThere(end.reason));
}

/** All owners of the slot in the active layouts. */
export function allOwnersOf(
  { ring }: { readonly ring: RingView },
  slot: number,
): readonly number[] {
  return [...new Set(ring.ownerSets(slot).flat())];
}
