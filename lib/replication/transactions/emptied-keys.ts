/**
 * Determines what the tombstone may supersede when a command removes the last locally known
 * elements of a collection (rule: collection merge). A version vector covers all earlier writes of an
 * actor, including any that have not arrived here. This node has all its own writes, but it may be
 * missing elements written by other nodes, which the client did not ask to remove.
 */

import { emptyBytes } from '../../base/bytes.ts';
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
  type VersionVector,
} from '../../model/causal/version-vector.ts';
import { snapshotActor } from '../../storage/records/base-snapshots.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import type { StagedRecord } from '../../storage/replica/staged-record.ts';

/** The coordinator's view of the owners of its keys. */
export interface KeyOwnersView {
  /** Returns the actor under which this node writes elements. */
  ownActor(): Actor;
  /** True if all owners of the key are reachable. */
  areAllUp(recordKey: RecordKey): boolean;
  /** True if a read sees every acknowledged write: R + W > N, and no write is sloppy. */
  quorumsOverlap(recordKey: RecordKey): boolean;
  /** True if a fallback, or a member that is down, may hold sloppy writes that no read finds. */
  mayMissSloppyWrites(recordKey: RecordKey): boolean;
  /** Schedules a check of the key's metadata against its elements on a quorum (reconcile.ts). */
  reconcile(recordKey: RecordKey): void;
}

/** Up to this many elements can be removed individually without delaying other clients. */
export const maxIndividualRemovals = 1000;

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
  const own = owners.ownActor();
  const { seen, snapshots } = meta.collection;
  if (seen.every((dot) => isOf(own, dot.actor) || coversDot(meta.vv, dot))) return true;
  return (
    (count > maxIndividualRemovals || snapshots.length > 0) && owners.quorumsOverlap(meta.recordKey)
  );
}

/**
 * True if a transaction that has read a collection must delete it element by element. One tombstone
 * could supersede sloppy writes that its client has not seen (rule: ordered handoff).
 */
export function mustDeleteIndividually(
  meta: StagedRecord,
  owners: KeyOwnersView | undefined,
): boolean {
  const collection = meta.accessedCollection;
  if (collection === undefined || owners?.mayMissSloppyWrites(meta.recordKey) !== true)
    return false;
  const { size, snapshots } = collection;
  if (size === 0 || size > maxIndividualRemovals || snapshots.length > 0) return false;
  return !maySupersedeAllElements(meta, owners, size);
}

/**
 * Returns a tombstone that covers only this node's elements, for a collection whose elements were
 * all removed individually. Returns undefined if the key must stay, because other nodes' chunks are
 * valid only while it references them.
 */
export function createOwnElementsTombstone(
  meta: StagedRecord,
  owners: KeyOwnersView,
): Record | undefined {
  const own = owners.ownActor();
  const { seen, snapshots } = meta.collection;
  if (snapshots.some(({ actor }) => !isOf(own, actor))) return undefined;
  const owned = seen.filter(({ actor }) => isOf(own, actor));
  return createKeyTombstone(meta, owned);
}

/** Returns a tombstone that supersedes the key and only those element writes that `covered` has. */
export function createKeyTombstone(meta: StagedRecord, covered: VersionVector): Record {
  const tombstone = {
    ...plainSibling(meta.issue(meta.vv), emptyBytes),
    kind: siblingKind.tombstone,
  };
  return putCoveringAll({ vv: joinVectors(meta.vv, covered) }, tombstone);
}

function isOf(own: Actor, actor: Actor): boolean {
  return actor === own || actor === snapshotActor(own);
}
