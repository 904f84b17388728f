/**
 * Updates elements of a collection that is based on a snapshot (storage/records/base-snapshots.ts). An
 * updated element gets its own record, which overrides the snapshot. If the element is in a chunk,
 * that record must live as long as the chunk, or the old value would reappear. It therefore gets an
 * `chunkOverride` marker sibling, next to the new value or in place of the removed one. Other element
 * records are purged as usual.
 */

import { emptyBytes } from '../../base/bytes.ts';
import {
  plainSibling,
  putSibling,
  type Record,
  type Sibling,
  siblingKind,
} from '../../model/causal/record.ts';
import {
  coversDot,
  type Dot,
  emptyVersionVector,
  joinVectors,
  type VersionVector,
  withDot,
} from '../../model/causal/version-vector.ts';
import type { StagedRecord } from '../../storage/replica/staged-record.ts';

export interface SnapshotVersions {
  readonly snapshots: VersionVector;
  /** The version vector of the key. */
  readonly cleared: VersionVector;
}

/**
 * Returns the element's new record. `exists` is true if the element is currently visible. Without
 * `createSibling`, it is removed. `isChunked` is true if the record needs the marker.
 */
export function overrideSnapshotElement(
  staged: StagedRecord,
  { snapshots, cleared }: SnapshotVersions,
  exists: boolean,
  createSibling: ((dot: Dot) => Sibling) | undefined,
  isChunked: boolean = isInChunk(staged.record, { snapshots, cleared }, exists),
): Record {
  let record: Record = { vv: joinVectors(staged.vv, snapshots), siblings: [] };
  const add = (create: (dot: Dot) => Sibling): void => {
    record = putSibling(record, emptyVersionVector, create(staged.issue(record.vv)));
  };
  if (isChunked)
    add((dot) => ({ ...plainSibling(dot, emptyBytes), kind: siblingKind.chunkOverride }));
  if (createSibling !== undefined) add(createSibling);
  else if (!isChunked) return { ...record, vv: withDot(record.vv, staged.issue(record.vv)) };
  return record;
}

function isInChunk(
  record: Record,
  { snapshots, cleared }: SnapshotVersions,
  exists: boolean,
): boolean {
  const own = record.siblings.filter(({ dot }) => !coversDot(cleared, dot));
  // Without a sibling of its own, a visible element must come from a chunk.
  if (own.length === 0) return exists;
  const hasSeenAll = snapshots.every((dot) => coversDot(record.vv, dot));
  return !hasSeenAll || own.some(({ kind }) => kind === siblingKind.chunkOverride);
}
