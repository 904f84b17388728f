/**
 * WAIT for many keys: how many owners hold everything that was acknowledged in a slot, told by the
 * hashes of whole slots. The answers are lower bounds.
 *
 *   request  a set of slots (`SlotSet`)
 *   answer   u8 flags | the hash of each of these slots, as two i32; none while they are not known
 */
import { own } from '../../base/bytes.ts';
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

/** The member keeps a hint that was counted as a copy, and that no owner may have yet. */
const bearsLoad = 1;
const flagBytes = 1;
const hashBytes = 8;

/**
 * The owners that have a write which `w` of `ownersCount` have acknowledged: those with the same
 * hash, if they are too many to be only those that have not acknowledged. 0: there are none such.
 */
export function holdersAmong<T>(hashes: readonly T[], ownersCount: number, w: number): number {
  const alike = hashes.map((hash) => hashes.filter((other) => other === hash).length);
  return Math.max(0, ...alike.filter((count) => count + w > ownersCount));
}

/** The holders of each of `slots`, which are in ascending order and were written with this W. */
export async function holdersOfSlots(
  parts: AskingParts & HashParts,
  slots: readonly number[],
  w: number,
): Promise<readonly number[]> {
  const { ring } = parts;
  // Before the hashes, or a hint could be delivered unseen between two answers.
  const hashes = (await areHintsDelivered(parts)) ? await askFor(parts, slots) : undefined;
  return slots.map((slot, at) => {
    const owners = ring.ownersOf(slot);
    const known = owners.flatMap((owner) => hashIn(hashes?.get(owner), at) ?? []);
    return holdersAmong(known, owners.length, w);
  });
}

/** The answer of this node. */
export function ownSlotHashes({ hints, trees }: HashParts, request: Buffer): Buffer {
  if (request.length !== slotSetBytes) throw new RedisError('ERR this is no set of slots');
  const slots = trees.complete ? [...new SlotSet(request)] : [];
  const answer = Buffer.alloc(flagBytes + slots.length * hashBytes);
  let at = answer.writeUInt8(hints.loadBearing > 0 ? bearsLoad : 0);
  for (const slot of slots) {
    const { low, high } = trees.slot(slot);
    at = answer.writeInt32LE(high, answer.writeInt32LE(low, at));
  }
  return answer;
}

/** Whether every member that is up says so; one of an older release does not. */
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
    decode: own,
  });
  return new Map(answers.map(({ member, answer }) => [member, answer]));
}

function hashIn(answer: Buffer | undefined, index: number): bigint | undefined {
  const at = flagBytes + index * hashBytes;
  return answer !== undefined && at < answer.length ? answer.readBigInt64LE(at) : undefined;
}
