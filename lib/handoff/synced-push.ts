/**
 * Sends one record to all its owners, each of which answers once it is on its disk. Only then may
 * another node delete its copy (rule: synced before deleted).
 */
import { after, Deferred } from '../base/later.ts';
import type { Record } from '../causal/record.ts';
import { accessOfLate } from '../coordinator/common/damage.ts';
import { timeoutFor } from '../coordinator/common/deadlines.ts';
import { writeHead } from '../coordinator/common/heads.ts';
import type { Parts } from '../coordinator/common/parts.ts';
import { peerKinds } from '../coordinator/common/peer-kinds.ts';
import { encodeReplicate, replicateFlags } from '../coordinator/common/replicate-messages.ts';
import type { Place } from '../records/place.ts';

/** The time for an answer, because the owners sync their disks first. */
const diskMs = 5000;

/**
 * Settles once all of these members, perhaps this node too, have the record on their disks. Fails
 * with the first PeerError or StoreError. `record` is borrowed for the turn.
 */
export function pushSynced(
  parts: Pick<Parts, 'replica' | 'ring' | 'settings' | 'store' | 'transport'>,
  place: Place,
  record: Record,
  owners: readonly number[],
): Promise<unknown> {
  const { ring, transport, replica, store } = parts;
  const body = encodeReplicate(writeHead(parts, place), replicateFlags.synced, record);
  const timeoutMs = diskMs + timeoutFor(parts, body.length);
  return Promise.all(
    owners.map((owner): PromiseLike<unknown> => {
      if (owner !== ring.self) {
        return transport.call(ring.idOf(owner), peerKinds.replicate, body, timeoutMs);
      }
      const held = new Deferred<void>();
      held.follow(() =>
        after(replica.absorb(place, record, accessOfLate(ring)), () => store.sync()),
      );
      return held;
    }),
  );
}

/** All owners of the slot in the active layouts. */
export function allOwnersOf({ ring }: Pick<Parts, 'ring'>, slot: number): readonly number[] {
  return [...new Set(ring.ownerSets(slot).flat())];
}
