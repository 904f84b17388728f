/**
 * Determines what the tombstone may supersede when a command removes the last locally known
 * elements of a collection (rule: collection merge). A version vector covers all earlier writes of an
 * actor, including any that have not arrived here. This node has all its own writes, but it may be
 * missing elements written by other nodes, which the client did not ask to remove.
 */

import { emptyBytes } from '../../base/bytes.ts';
import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import { isKeyTime, keyTimeOf, withKeyTime } from '../../model/causal/key-times.ts';
import {
  plainSibling,
  putCoveringAll,
  type Record,
  siblingKind,
} from '../../model/causal/record.ts';
import {
  type Actor,
  coversDot,
  joinVectors,
  newestTimestamp,
  type VersionVector,
} from '../../model/causal/version-vector.ts';
import { elementKinds } from '../../storage/engine/element-keys.ts';
import { snapshotActor } from '../../storage/records/base-snapshots.ts';
import { coversPacks, dotsOfPacks } from '../../storage/records/packed-elements.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import type { StagedRecord } from '../../storage/replica/staged-record.ts';

/**
 * The coordinator's view of the owners of its keys. Another region counts as owners that are down, and
 * that accept writes which may arrive in any order.
 */
export interface KeyOwnersView {
  /** Returns the actor under which this node writes elements. */
  ownActor(): Actor;
  /** True if another region may write the keys. */
  isLinked(): boolean;
  /** This region's number, or undefined if the ring has never been linked. */
  ownRegion(): number | undefined;
  /** The time from which every member is assumed to know of another region, or infinity if there is none. */
  linkedSince(): Timestamp;
  /** In a linked ring, a quorum has every acknowledged write up to this timestamp (rule: region gaps). */
  gaplessUpTo(recordKey: RecordKey): Timestamp;
  /** Like `reconcile`, once `gaplessUpTo` has reached the timestamp. */
  reconcileAfter(recordKey: RecordKey, timestamp: Timestamp): void;
  /** True if all owners of the key are reachable. */
  areAllUp(recordKey: RecordKey): boolean;
  /** True if all members run 0.4.0 or later. */
  areUpgraded(): boolean;
  /** True if a read sees every write that W owners have acknowledged. */
  quorumsOverlap(recordKey: RecordKey): boolean;
  /** True if this node does not own the key, or if the owners that are down can accept writes. */
  mayMissWrites(recordKey: RecordKey): boolean;
  /** True if a member is known to hold hints of sloppy writes. */
  areSloppyWritesPending(): boolean;
  /** True if a fallback, or a member that is down, may hold sloppy writes that no read finds. */
  mayMissSloppyWrites(recordKey: RecordKey): boolean;
  /** True if this node holds an unacknowledged pop of the key. */
  holdsPop(recordKey: RecordKey): boolean;
  /** Schedules a check of the key's metadata against its elements on a quorum (reconcile.ts). */
  reconcile(recordKey: RecordKey): void;
}

/** Up to this many elements can be removed individually without delaying other clients. */
export const maxIndividualRemovals = 1000;

const kindsWithPops: readonly number[] = [
  elementKinds.list,
  elementKinds.set,
  elementKinds.sortedSet,
];

/** True if another region may requeue an element that this one removes (rule: requeues between regions). */
export function mayBeRequeuedElsewhere(kind: number, owners: KeyOwnersView | undefined): boolean {
  return owners?.isLinked() === true && kindsWithPops.includes(kind);
}

/**
 * True if `count` removals must leave tombstones, which block requeues. A larger removal may count as a
 * `DEL` instead, unless that would prevent the requeue of one of this region's pops.
 */
function keepsElementTombstones(meta: StagedRecord, owners: KeyOwnersView, count: number): boolean {
  if (!mayBeRequeuedElsewhere(meta.visibleCollectionKind, owners)) return false;
  return count <= maxIndividualRemovals || owners.holdsPop(meta.recordKey);
}

/**
 * True if one tombstone covering all seen elements may replace `count` individual removals.
 * `owners` is undefined on a single node.
 */
export function maySupersedeAllElements(
  meta: StagedRecord,
  owners: KeyOwnersView | undefined,
  count: number,
): boolean {
  if (owners === undefined) return true;
  if (keepsElementTombstones(meta, owners, count)) return false;
  const { seen, snapshots } = meta.collection;
  const complete = completeWrites(meta, owners);
  if (seen.every((dot) => coversDot(complete, dot) || coversDot(meta.vv, dot))) return true;
  if (count <= maxIndividualRemovals && snapshots.length === 0) return false;
  return owners.quorumsOverlap(meta.recordKey) && !mayHaveGaps(meta, owners);
}

/**
 * True if a sloppy write to a large collection may have been overtaken by a later one (rule: ordered
 * handoff). Its hint is then either known, or on a member that is down. In that case the later write
 * has left its mark on the key.
 */
function mayHaveGaps(meta: StagedRecord, owners: KeyOwnersView): boolean {
  if (owners.areSloppyWritesPending() || owners.isLinked()) return true;
  const hadSloppyWrites = keyTimeOf(meta, 'resolved') > 0 || meta.isProvisional;
  return hadSloppyWrites && owners.mayMissSloppyWrites(meta.recordKey);
}

/**
 * True if a transaction that has read a collection must delete it element by element. One tombstone
 * could supersede sloppy writes that its client has not seen (rule: ordered handoff). That also holds
 * for an empty collection, which stays visible while its missing elements may arrive.
 */
export function mustDeleteIndividually(
  meta: StagedRecord,
  owners: KeyOwnersView | undefined,
): boolean {
  const collection = meta.accessedCollection;
  if (collection === undefined || owners?.mayMissSloppyWrites(meta.recordKey) !== true)
    return false;
  const { size, snapshots } = collection;
  const isLarge = size > maxIndividualRemovals || snapshots.length > 0;
  if (isLarge && !mayHaveGaps(meta, owners)) return false;
  return !maySupersedeAllElements(meta, owners, size);
}

/**
 * Returns a tombstone that covers no element that this node may have missed, for a collection whose
 * elements were all removed individually. Returns undefined if the key must stay until it is reconciled,
 * as when it references other nodes' chunks, which are valid only while it does.
 */
export function createOwnElementsTombstone(
  meta: StagedRecord,
  owners: KeyOwnersView,
): Record | undefined {
  const { snapshots } = meta.collection;
  const complete = completeWrites(meta, owners);
  if (!snapshots.every((dot) => coversDot(complete, dot))) return undefined;
  if (!mayBeRequeuedElsewhere(meta.visibleCollectionKind, owners))
    return createKeyTombstone(meta, complete);
  const tombstone = createKeyTombstone(meta, snapshots);
  return snapshots.length === 0 ? tombstone : withReleasedMarkers(meta, tombstone);
}

/**
 * Advances the key time `released` past all known element writes, which allows replicas to remove the
 * `chunkOverride` markers from those rows (released-markers.ts).
 */
export function withReleasedMarkers({ elements }: StagedRecord, record: Record): Record {
  // The time always advances, because that distinguishes this write from a DEL (key-time-writes.ts).
  const timestamp = Math.max(newestTimestamp(elements), keyTimeOf(record, 'released') + 1);
  return withKeyTime(record, 'released', timestamp);
}

/**
 * True if elements were written after the key time `released`. Another region may have removed them
 * concurrently, and their rows cannot be purged until that time is advanced.
 */
export function mayHaveLateMarkers({ elements, vv }: StagedRecord): boolean {
  const releasedAt = keyTimeOf({ vv }, 'released');
  return releasedAt > 0 && releasedAt < newestTimestamp(elements);
}

/**
 * Returns the writes that have no gaps here: this node's, packs, and snapshots, which are never sloppy.
 * Another region's snapshots and elements count once they are old enough (rule: region gaps).
 * The pack of a concurrent creation with another type is left out, because it must survive.
 */
function completeWrites(meta: StagedRecord, owners: KeyOwnersView): VersionVector {
  const own = owners.ownActor();
  const { seen, snapshots } = meta.collection;
  const packs = meta.collection.packs.filter(({ kind }) => kind === meta.visibleCollectionKind);
  const written = seen.filter(({ actor }) => actor === own || actor === snapshotActor(own));
  const owned = coversPacks(written, packs) ? written : joinVectors(written, dotsOfPacks(packs));
  if (!owners.quorumsOverlap(meta.recordKey)) return owned;
  if (!owners.isLinked()) return snapshots.length > 0 ? joinVectors(owned, snapshots) : owned;
  const upTo = owners.gaplessUpTo(meta.recordKey);
  // The dot of a requeued value is older than its write, so it does not show what has arrived.
  const arrived = seen.filter((dot) => dot.timestamp <= upTo && !isKeyTime(dot, 'deleted'));
  return joinVectors(owned, arrived);
}

/**
 * Returns true, and schedules another reconciliation, if writes of another region that belong to the
 * key's present state may not have arrived yet (rule: region gaps).
 */
export function awaitOtherRegions(meta: StagedRecord, owners: KeyOwnersView | undefined): boolean {
  if (owners?.isLinked() !== true) return false;
  const newest = newestTimestamp(joinVectors(meta.vv, meta.elements));
  if (newest <= owners.gaplessUpTo(meta.recordKey)) return false;
  owners.reconcileAfter(meta.recordKey, newest);
  return true;
}

/** Returns a tombstone that supersedes the key and only those element writes that `covered` has. */
export function createKeyTombstone(meta: StagedRecord, covered: VersionVector): Record {
  const tombstone = {
    ...plainSibling(meta.issue(meta.vv), emptyBytes),
    kind: siblingKind.tombstone,
  };
  return putCoveringAll({ vv: joinVectors(meta.vv, covered) }, tombstone);
}
