/**
 * Implements WAIT for many keys. Compares slot hashes to compute a lower bound on the number of
 * owners that have every acknowledged write in a slot.
 *
 *   request   a slot bitmap (`SlotSet`)
 *   response  u8 flags | each slot's hash as two i32, omitted while the trees are rebuilding
 */
import { ownedCopy } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { SlotSet, slotSetBytes } from '../../model/ring/slot-set.ts';
import type { HintStore } from '../../storage/replica/hint-store.ts';
import { askAll } from './common/ask-all.ts';
import type { AskingParts, SlotHashes } from './common/parts.ts';
import { peerKinds } from './common/peer-kinds.ts';

interface HashParts {
  readonly hints: HintStore;
  readonly trees: SlotHashes;
}

/** Set if the member has a hint that counted toward W, whose write may not be on any owner yet. */
const bearsLoad = 1;
const flagBytes = 1;
const hashBytes = 8;

/**
 * Counts the owners known to have a write that `w` of `ownersCount` acknowledged. A group with
 * equal hashes qualifies if it is large enough to include an acknowledging owner. Returns 0 if no
 * group does.
 */
export function holdersAmong<T>(hashes: readonly T[], ownersCount: number, w: number): number {
  const alike = hashes.map((hash) => hashes.filter((other) => other === hash).length);
  return Math.max(0, ...alike.filter((count) => count + w > ownersCount));
}

/**
 * Counts the up-to-date replicas of each slot. `slots` must be ascending and written with quorum
 * `w`.
 */
export async function holdersOfSlots(
  parts: AskingParts & HashParts,
  slots: readonly number[],
  w: number,
): Promise<readonly number[]> {
  const { ring } = parts;
  // Check hints before hashes; otherwise a hint could be delivered unnoticed between two responses.
  const hashes = (await areHintsDelivered(parts)) ? await askFor(parts, slots) : undefined;
  return slots.map((slot, at) => {
    const owners = ring.ownersOf(slot);
    const known = owners.flatMap((owner) => hashIn(hashes?.get(owner), at) ?? []);
    return holdersAmong(known, owners.length, w);
  });
}

/** Builds this node's response to a `slotHashes` request. */
export function ownSlotHashes({ hints, trees }: HashParts, request: Buffer): Buffer {
  if (request.length !== slotSetBytes) throw new RedisError('ERR invalid slot bitmap');
  const slots = trees.complete ? [...new SlotSet(request)] : [];
  const answer = Buffer.alloc(flagBytes + slots.length * hashBytes);
  let at = answer.writeUInt8(hints.loadBearing > 0 ? bearsLoad : 0);
  for (const slot of slots) {
    const { low, high } = trees.slot(slot);
    at = answer.writeInt32LE(high, answer.writeInt32LE(low, at));
  }
  return answer;
}

/**
 * True if every live member reports that it has no hints that counted toward W. Older releases
 * cannot report this.
 */
async function areHintsDelivered(parts: AskingParts & HashParts): Promise<boolean> {
  const { ring } = parts;
  const answers = await askFor(parts, []);
  return ring.active.every((member) => ring.isDown(member) || answers.get(member)?.[0] === 0);
}

async function askFor(
  parts: AskingParts & HashParts,
  slots: readonly number[],
): Promise<ReadonlyMap<number, Buffer>> {
  const { bytes } = SlotSet.of(slots.map((slot) => ({ start: slot, end: slot })));
  const answers = await askAll(parts, peerKinds.slotHashes, bytes, {
    here: () => ownSlotHashes(parts, bytes),
    decode: ownedCopy,
  });
  return new Map(answers.map(({ member, answer }) => [member, answer]));
}

function hashIn(answer: Buffer | undefined, index: number): bigint | undefined {
  const at = flagBytes + index * hashBytes;
  return answer !== undefined && at < answer.length ? answer.readBigInt64LE(at) : undefined;
}
