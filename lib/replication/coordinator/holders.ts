/** Implements WAIT for one key: computes a lower bound on the number of up-to-date replicas. */
import { RedisError } from '../../base/errors.ts';
import type { MaybePromise } from '../../base/later.ts';
import { emptyRecord, mergeRecords, type Record } from '../../model/causal/record.ts';
import type { Timestamp } from '../../model/causal/stamp-clock.ts';
import { coversDot } from '../../model/causal/version-vector.ts';
import { holdsCollection, withoutFlushed } from '../../model/causal/visible.ts';
import type { RecordKey } from '../../storage/records/place.ts';
import { askAll } from './common/ask-all.ts';
import type { AskingParts } from './common/parts.ts';
import { peerKinds } from './common/peer-kinds.ts';
import { type KnowledgeParts, knowledgeOfAll, requestFor } from './explain.ts';
import { decodeReadAnswer } from './reads/read-messages.ts';
import { holdersAmong } from './slot-holders.ts';

type HolderParts = AskingParts & KnowledgeParts;

/**
 * Counts the owners that have every write to the key known to any reachable member, including
 * hints. `w` is the quorum with which the key's elements were written.
 */
export async function holders(parts: HolderParts, place: RecordKey, w: number): Promise<number> {
  const { ring, replica, hints } = parts;
  const owners = ring.ownersOf(place.slot);
  const targets = owners.map((owner) => ring.idBytesOf(owner));
  const answers = await askAll(parts, peerKinds.read, requestFor(parts, place), {
    here: (): MaybePromise<Record | undefined> =>
      ring.isOwner(place.slot) ? replica.readRecord(place) : hints.read(targets, place),
    decode: (body): Record | undefined => {
      const answer = decodeReadAnswer(body);
      return answer.kind === 'record' ? answer.record : undefined;
    },
  });
  const known = answers.flatMap(({ answer }) => (answer === undefined ? [] : [answer]));
  const held = answers.filter(({ member }) => owners.includes(member));
  if (held.length === 0) throw new RedisError('CLUSTERDOWN need 1 replica, 0 reachable');
  const whole = known.reduce(mergeRecords, emptyRecord);
  const isComplete = (record: Record): boolean =>
    holdsAllOf(whole, record, replica.flushed.of(place.db));
  const count = held.filter(({ answer }) => answer !== undefined && isComplete(answer)).length;
  if (count <= w || !holdsCollection(whole)) return count;
  return Math.min(count, await holdersOfElements(parts, place, w));
}

/**
 * True if `record` is up to date with `merged`, the merge of all replicas. Flushed siblings are
 * ignored, because owners drop them at different times.
 */
function holdsAllOf(whole: Record, record: Record, flushStamp: Timestamp): boolean {
  const hasSeenAll = whole.vv.every((dot) => dot.stamp <= flushStamp || coversDot(record.vv, dot));
  const count = (one: Record): number => withoutFlushed(one, flushStamp).siblings.length;
  return hasSeenAll && count(record) === count(whole);
}

/**
 * A collection's metadata record does not reflect its elements, so this compares slot hashes
 * instead.
 */
async function holdersOfElements(parts: HolderParts, place: RecordKey, w: number): Promise<number> {
  const known = await knowledgeOfAll(parts, place);
  const owners = parts.ring.ownersOf(place.slot);
  const hashes = owners.flatMap((owner) => known.get(owner)?.slotHash ?? []);
  return Math.max(w, holdersAmong(hashes, owners.length, w));
}
