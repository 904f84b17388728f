/**
 * A base snapshot stores a whole collection as a set of chunks (model/collections/chunks.ts). The
 * chunks are written in advance, in any number of batches, and take effect once the collection's
 * metadata record references them. One small write thus replaces a collection of any size.
 *
 * A snapshot is identified by the dot that all its chunks share. It uses a different actor from
 * element writes, so a version vector of elements never covers chunks that are not referenced yet.
 *
 *   value of a metadata record = kind u8 | packs (packs.ts) | dot of each snapshot
 *                                | mark (provisional-mark.ts)
 */

import { allocPooled } from '../../base/bytes.ts';
import { type Record, siblingKind } from '../../model/causal/record.ts';
import { dotBytes, readDot, writeDots } from '../../model/causal/record-codec.ts';
import {
  type Actor,
  compareDots,
  coversDot,
  type Dot,
  emptyVersionVector,
  makeVersionVector,
  type VersionVector,
} from '../../model/causal/version-vector.ts';
import { snapshotDotOf } from '../engine/element-keys.ts';
import { activePacks } from './packed-elements.ts';
import { noPacks, type Pack, packsBytes, packsEnd, writePacks } from './packs.ts';
import { isProvisional, markBytes } from './provisional-mark.ts';

export function encodeCollectionMeta(
  kind: number,
  snapshots: readonly Dot[],
  packs: readonly Pack[] = noPacks,
): Buffer {
  const value = allocPooled(1 + packsBytes(packs) + snapshots.length * dotBytes);
  value[0] = kind;
  writeDots(value, snapshots, writePacks(value, packs));
  return value;
}

/** Encodes metadata that takes over the snapshots and packs of all siblings of `record`. */
export function encodeSuccessorMeta(kind: number, record: Record): Buffer {
  return encodeCollectionMeta(kind, activeSnapshots(record), activePacks(record));
}

/**
 * Returns the dots of a collection's active base snapshots. There can be several if both sides of a
 * network partition wrote one.
 */
export function activeSnapshots({ vv, siblings }: Record): VersionVector {
  const snapshots: Dot[] = [];
  for (const sibling of siblings) {
    const { kind, bytes } = sibling;
    if (kind !== siblingKind.collection) continue;
    const end = bytes.length - (isProvisional(sibling) ? markBytes : 0);
    for (let at = packsEnd(bytes); at < end; at += dotBytes) snapshots.push(readDot(bytes, at));
  }
  if (snapshots.length === 0) return emptyVersionVector;
  return makeVersionVector(snapshots.filter((snapshot) => !coversDot(vv, snapshot)));
}

/** True if the chunk with this storage key belongs to one of the snapshots. */
export function isChunkReferenced(
  snapshots: VersionVector,
  chunkKey: Buffer,
  metaKeyBytes?: number,
): boolean {
  if (snapshots.length === 0) return false;
  const snapshot = snapshotDotOf(chunkKey, metaKeyBytes);
  return snapshots.some((dot) => compareDots(dot, snapshot) === 0);
}

/** Derives a node's snapshot actor from its element actor. */
export function snapshotActor(elementActor: Actor): Actor {
  return elementActor % 2 === 0 ? elementActor + 1 : elementActor - 1;
}
