/**
 * An override marker prevents an element's row from being purged while a chunk holds the element. When the
 * collection is emptied, its tombstone usually covers both the chunks and the rows. In a linked ring, it
 * covers only the chunks, because the rows must still block requeues. It also sets the key time `released`.
 * Each replica then removes the earlier markers, so that the reaper can purge the rows (rule: requeues
 * between regions).
 */

import { keyTimeOf, withKeyTime } from '../../model/causal/key-times.ts';
import { type Record, type Sibling, siblingKind } from '../../model/causal/record.ts';
import { coversDot, type VersionVector } from '../../model/causal/version-vector.ts';
import { activeSnapshotsInRow } from './meta-row.ts';
import { readRecord, versionVectorIn } from './stored-record.ts';

/** True if the sibling is an override marker that a key with this version vector still needs. */
export function isActiveMarker({ dot, kind }: Sibling, vv: VersionVector): boolean {
  if (kind !== siblingKind.chunkOverride || coversDot(vv, dot)) return false;
  return dot.timestamp > keyTimeOf({ vv }, 'released');
}

/** Returns the element's record without the markers that its key has released, if it has any. */
export function withoutReleasedMarkers(meta: Buffer, element: Buffer): Record | undefined {
  const releasedAt = keyTimeOf({ vv: versionVectorIn(meta) }, 'released');
  if (releasedAt === 0 || activeSnapshotsInRow(meta).length > 0) return undefined;
  const { vv, siblings } = readRecord(element);
  const kept = siblings.filter(
    ({ dot, kind }) => kind !== siblingKind.chunkOverride || dot.timestamp > releasedAt,
  );
  if (kept.length === siblings.length) return undefined;
  // The time makes this record supersede the copies that still have the markers.
  return withKeyTime({ vv, siblings: kept }, 'released', releasedAt);
}
