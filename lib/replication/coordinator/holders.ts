/** WAIT: how many owners hold what was written to a key. The answer is a lower bound. */
import { RedisError } from '../../base/errors.ts';
import type { Later } from '../../base/later.ts';
import { emptyRecord, merge, type Record } from '../../model/causal/record.ts';
import type { Stamp } from '../../model/causal/stamp-clock.ts';
import { covered } from '../../model/causal/version-vector.ts';
import { holdsCollection, withoutFlushed } from '../../model/causal/visible.ts';
import type { Place } from '../../storage/records/place.ts';
import { askAll } from './common/ask-all.ts';
import type { AskingParts } from './common/parts.ts';
import { peerKinds } from './common/peer-kinds.ts';
import { type KnowledgeParts, knowledgeOfAll, requestFor } from './explain.ts';
import { decodeReadAnswer } from './reads/read-messages.ts';
import { holdersAmong } from './slot-holders.ts';

type HolderParts = AskingParts & KnowledgeParts;

/**
 * Counts the owners that hold everything any reachable member knows of the key, hints included.
 * `w`: so many owners have acknowledged the writes to its elements.
 */
export async function holders(parts: HolderParts, place: Place, w: number): Promise<number> {
  const { ring, replica, hints } = parts;
  const owners = ring.ownersOf(place.slot);
  const targets = owners.map((owner) => ring.idBytesOf(owner));
  const answers = await askAll(parts, peerKinds.read, requestFor(parts, place), {
    here: (): Later<Record | undefined> =>
      ring.isOwner(place.slot) ? replica.readRecord(place) : hints.read(targets, place),
    decode: (body): Record | undefined => {
      const answer = decodeReadAnswer(body);
      return answer.kind === 'record' ? answer.record : undefined;
    },
  });
  const known = answers.flatMap(({ answer }) => (answer === undefined ? [] : [answer]));
  const held = answers.filter(({ member }) => owners.includes(member));
  if (held.length === 0) throw new RedisError('CLUSTERDOWN need 1 replica, 0 reachable');
  const whole = known.reduce(merge, emptyRecord);
  const isComplete = (record: Record): boolean =>
    holdsAllOf(whole, record, replica.flushed.of(place.db));
  const count = held.filter(({ answer }) => answer !== undefined && isComplete(answer)).length;
  if (count <= w || !holdsCollection(whole)) return count;
  return Math.min(count, await holdersOfElements(parts, place, w));
}

/**
 * `whole`: the record merged with all others. What a flush has hidden does not count: one owner may
 * have dropped it, and another one not yet.
 */
function holdsAllOf(whole: Record, record: Record, flushStamp: Stamp): boolean {
  const hasSeenAll = whole.vv.every((dot) => dot.stamp <= flushStamp || covered(record.vv, dot));
  const count = (one: Record): number => withoutFlushed(one, flushStamp).siblings.length;
  return hasSeenAll && count(record) === count(whole);
}

/** The record of a key says nothing of its elements, but the hash of its slot does. */
async function holdersOfElements(parts: HolderParts, place: Place, w: number): Promise<number> {
  const known = await knowledgeOfAll(parts, place);
  const owners = parts.ring.ownersOf(place.slot);
  const hashes = owners.flatMap((owner) => known.get(owner)?.slotHash ?? []);
  return Math.max(w, holdersAmong(hashes, owners.length, w));
}
