/**
 * An override marker keeps an element's row for as long as the element is in a chunk. The key's tombstone
 * usually covers both. In a linked ring, it covers only the chunks, because the rows must still block
 * requeues. Each replica then removes the markers, so that the reaper can purge the rows like any others
 * (rule: requeues between regions).
 */

import { keyTimeOf, withKeyTime } from '../../model/causal/key-times.ts';
import { type Record, siblingKind } from '../../model/causal/record.ts';
import { activeSnapshotsInRow } from './meta-row.ts';
import { readRecord, versionVectorIn } from './stored-record.ts';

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
