/**
 * Reconciles a key's metadata record with its elements after both sides of a network partition have
 * changed them (rule: collection merge).
 *
 *   key holds          elements            result
 *   a collection       none left           the concurrent string if any, otherwise deleted
 *   two collections    none of one type    the other collection
 *   a tombstone        some exist          a collection
 *   a string           some exist          a collection, with the string as a sibling
 *
 * In the last case, the string may have superseded the elements by time. The collection is then no
 * newer than the string, which leaves the decision to the resolution (provisional-metadata.ts).
 *
 * The segments of a string count only while they have their anchor (rule: string generations).
 */
import { keyTimeOf } from '../../model/causal/key-times.ts';
import {
  plainSibling,
  putSibling,
  type Record,
  type Sibling,
  siblingKind,
} from '../../model/causal/record.ts';
import {
  compareVersions,
  emptyVersionVector,
  joinVectors,
} from '../../model/causal/version-vector.ts';
import {
  holdsCollection,
  visibleSibling,
  withoutCollections,
} from '../../model/causal/visibility.ts';
import { findGeneration } from '../../model/strings/segments.ts';
import type { VisibleValue } from '../../model/strings/update.ts';
import {
  type ElementKind,
  elementKindOf,
  elementKinds,
} from '../../storage/engine/element-keys.ts';
import { encodeCollectionMeta, encodeSuccessorMeta } from '../../storage/records/base-snapshots.ts';
import { activePacks, includesPack } from '../../storage/records/packed-elements.ts';
import { latestStringOrder } from '../../storage/records/provisional-mark.ts';
import type { Collection } from '../../storage/replica/collections/collection.ts';
import type { StagedRecord } from '../../storage/replica/staged-record.ts';
import { mayHaveLateMarkers, withReleasedMarkers } from './emptied-keys.ts';

/**
 * How to reconcile a key: write this record, delete the key, recreate it as this type, or do
 * nothing.
 */
export type Reconciliation = Record | 'delete' | ElementKind | undefined;

export function planReconciliation(staged: StagedRecord): Reconciliation {
  const { visibleSibling: shown, collection, record, nowMs } = staged;
  const kind = survivingKind(collection);
  if (holdsCollection(record)) {
    if (kind !== 0) return dropEmptyWinningCollection(staged);
    const others = { ...withoutCollections(record), vv: joinVectors(record.vv, staged.elements) };
    if (visibleSibling(others, nowMs) !== undefined) return others;
    // An empty stream is valid, unless it was deleted concurrently.
    const mayStay = shown?.bytes[0] === elementKinds.stream && others.siblings.length === 0;
    return shown === undefined || mayStay ? undefined : 'delete';
  }
  if (kind === 0 && (collection.size > 0 || hasDeletedRequeue(staged)))
    return { vv: joinVectors(record.vv, staged.elements), siblings: record.siblings };
  if (kind === 0 && mayHaveLateMarkers(staged)) return withReleasedMarkers(staged, record);
  if (shown === undefined) return elementKindOf(kind);
  // Other owners may have a newer string that supersedes the elements.
  if (kind === 0 || compareVersions(staged.stored.vv, record.vv) !== 'equal') return undefined;
  const generation = plainSibling(staged.issue(record.vv), encodeCollectionMeta(kind, []));
  const stringOrder = latestStringOrder(record.siblings);
  const isUndecided = keyTimeOf(record, 'superseded') > 0;
  const order = isUndecided ? stringOrder : Math.max(generation.order, stringOrder + 1);
  return putSibling(record, emptyVersionVector, {
    ...generation,
    order,
    kind: siblingKind.collection,
  });
}

/**
 * True if a `DEL` has superseded a requeued value but not the other writes in its row, which cannot be
 * purged until they are covered too (rule: requeues between regions).
 */
function hasDeletedRequeue({ elements, vv }: StagedRecord): boolean {
  const requeuedAt = keyTimeOf({ vv: elements }, 'deleted');
  const isDeleted = requeuedAt > 0 && requeuedAt <= keyTimeOf({ vv }, 'deleted');
  return isDeleted && joinVectors(vv, elements) !== vv;
}

/** True if the plan only restores a collection for its elements, which is right even if some are missing. */
export function onlyRevives({ collection, record }: StagedRecord): boolean {
  return !holdsCollection(record) && survivingKind(collection) !== 0;
}

/** Returns the code of any kind that has elements, or 0 if there is none. */
function survivingKind(collection: Collection): number {
  const { anyKind } = collection;
  if (anyKind !== elementKinds.string || hasElements(collection, anyKind)) return anyKind;
  return Object.values(elementKinds).find((kind) => hasElements(collection, kind)) ?? 0;
}

function hasElements(collection: Collection, kind: number): boolean {
  if (collection.sizeOf(kind) === 0) return false;
  return kind !== elementKinds.string || findGeneration(collection.of(kind)) !== undefined;
}

/**
 * For concurrently created collections of different types, drops the winner if it is empty. Returns
 * undefined otherwise.
 */
export function dropEmptyWinningCollection(staged: StagedRecord): Record | undefined {
  const { collection, visibleCollectionKind, record } = staged;
  if (visibleCollectionKind === 0 || hasElements(collection, visibleCollectionKind))
    return undefined;
  const isEmptied = ({ kind, bytes }: Sibling): boolean =>
    kind === siblingKind.collection && bytes[0] === visibleCollectionKind;
  const others = { vv: record.vv, siblings: record.siblings.filter((one) => !isEmptied(one)) };
  const kept = activePacks(others);
  const orphan = activePacks(record).find(
    (pack) => collection.sizeOf(pack.kind) > 0 && !includesPack(kept, pack),
  );
  if (orphan === undefined) return holdsCollection(others) ? others : undefined;
  // A change of the expiry has merged the metadata of both types (rule: packed elements).
  const generation = plainSibling(
    staged.issue(record.vv),
    encodeSuccessorMeta(orphan.kind, record),
  );
  return putSibling(others, emptyVersionVector, { ...generation, kind: siblingKind.collection });
}

/**
 * Returns a placeholder value for a deleted key if the transaction has loaded elements that the
 * delete did not supersede. Those elements are visible immediately, so the key must appear to exist
 * before it is recreated.
 */
export function survivingCollection(staged: StagedRecord): VisibleValue | undefined {
  const collection = staged.accessedCollection;
  if (!collection?.size || staged.visibleSibling !== undefined || holdsCollection(staged.record))
    return undefined;
  const kind = survivingKind(collection);
  if (kind === 0) return undefined;
  return { bytes: Buffer.of(kind), expireAtMs: 0, kind: siblingKind.collection };
}
