/**
 * Implements WAIT for many keys. Compares slot hashes to compute a lower bound on the number of
 * owners that have every acknowledged write in a slot.
 *
 *   request   a slot bitmap (`SlotSet`)
 *   response  u8 flags | each slot's hash as two i32, omitted while the trees are rebuilding
 */

import { ownedCopy } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { peerKinds } from '../../cluster/transport/peer-messages.ts';
import { SlotSet, slotSetBytes } from '../../model/ring/slot-set.ts';
import type { HintStore } from '../../storage/replica/hint-store.ts';
import { queryAllMembers } from '../messaging/query-members.ts';
import type { PeerCallDeps, SlotHashes } from '../quorum/deps.ts';

interface SlotHashDeps {
  readonly hints: HintStore;
  readonly trees: SlotHashes;
}

/** Set if the member has a hint that counted toward W, whose write may not be on any owner yet. */
const hasQuorumHintsFlag = 1;
const flagBytes = 1;
const hashBytes = 8;

/**
 * Counts the owners known to have a write that `w` of `ownersCount` acknowledged. A group with
 * equal hashes qualifies if it is large enough to include an acknowledging owner. Returns 0 if no
 * group does.
 */
export function countMatchingReplicas<T>(
  hashes: readonly T[],
  ownersCount: number,
  w: number,
): number {
  const groupSizes = hashes.map((hash) => hashes.filter((other) => other === hash).length);
  return Math.max(0, ...groupSizes.filter((count) => count + w > ownersCount));
}

/**
 * Counts the up-to-date replicas of each slot. `slots` must be ascending and written with quorum
 * `w`.
 */
export async function countSlotReplicas(
  deps: PeerCallDeps & SlotHashDeps,
  slots: readonly number[],
  w: number,
): Promise<readonly number[]> {
  const { ring } = deps;
  // Check hints before hashes; otherwise a hint could be delivered unnoticed between two responses.
  const hashes = (await areHintsDelivered(deps)) ? await querySlotHashes(deps, slots) : undefined;
  return slots.map((slot, at) => {
    const owners = ring.ownersOf(slot);
    const known = owners.flatMap((owner) => hashAt(hashes?.get(owner), at) ?? []);
    return countMatchingReplicas(known, owners.length, w);
  });
}

/** Builds this node's response to a `slotHashes` request. */
export function encodeLocalSlotHashes({ hints, trees }: SlotHashDeps, request: Buffer): Buffer {
  if (request.length !== slotSetBytes) throw new RedisError('ERR invalid slot bitmap');
  const slots = trees.complete ? [...new SlotSet(request)] : [];
  const response = Buffer.alloc(flagBytes + slots.length * hashBytes);
  let at = response.writeUInt8(hints.loadBearing > 0 ? hasQuorumHintsFlag : 0);
  for (const slot of slots) {
    const { low, high } = trees.slot(slot);
    at = response.writeInt32LE(high, response.writeInt32LE(low, at));
  }
  return response;
}

/** True if every live member reports that it has no hints that counted toward W. */
async function areHintsDelivered(deps: PeerCallDeps & SlotHashDeps): Promise<boolean> {
  const { ring } = deps;
  const responses = await querySlotHashes(deps, []);
  return ring.active.every((member) => ring.isDown(member) || responses.get(member)?.[0] === 0);
}

async function querySlotHashes(
  deps: PeerCallDeps & SlotHashDeps,
  slots: readonly number[],
): Promise<ReadonlyMap<number, Buffer>> {
  const { bytes } = SlotSet.of(slots.map((slot) => ({ start: slot, end: slot })));
  const responses = await queryAllMembers(deps, peerKinds.slotHashes, bytes, {
    runLocally: () => encodeLocalSlotHashes(deps, bytes),
    decode: ownedCopy,
  });
  return new Map(responses.map(({ member, response }) => [member, response]));
}

function hashAt(response: Buffer | undefined, index: number): bigint | undefined {
  const at = flagBytes + index * hashBytes;
  return response !== undefined && at < response.length ? response.readBigInt64LE(at) : undefined;
}
