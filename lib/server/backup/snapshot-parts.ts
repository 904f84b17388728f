/** Copies the records of consecutive slots from a ring's snapshot into the replica of a scratch node. */

import { RedisError } from '../../base/errors.ts';
import { awaitAll, noop } from '../../base/maybe-promise.ts';
import { slotCount } from '../../model/ring/slots.ts';
import type { RingSnapshot } from '../../replication/snapshots/ring-snapshot.ts';
import { parseDataKey, parseKeyLocation } from '../../storage/engine/keys.ts';
import {
  childRecordKey,
  type KeyLocator,
  type RecordKey,
} from '../../storage/records/record-key.ts';
import type { Replica } from '../../storage/replica/replica.ts';

export const defaultPartBytes: number = 256 * 1024 * 1024;
/** A row costs this much besides its bytes, so that a part of small rows takes no longer to copy. */
const rowOverheadBytes = 200;
const spaceCheckBytes = 4 * 1024 * 1024;

export interface PartLimits {
  /** A part ends with the slot in which it reaches this size. */
  readonly partBytes: number;
  /** Fails if the copy would take disk space that the real node needs. */
  requireSpace(): Promise<void>;
  isStopping(): boolean;
}

export interface EmptyReplica {
  readonly replica: Replica;
  readonly locator: KeyLocator;
}

/** Returns the first slot that was not copied. */
export async function copyPart(
  snapshot: RingSnapshot,
  fromSlot: number,
  { replica, locator }: EmptyReplica,
  { isStopping, partBytes, requireSpace }: PartLimits,
): Promise<number> {
  // Disable preloading. A scratch node has no clients, and the dump loads each collection after the copy.
  replica.elements.onLarge = noop;
  for (const [db, timestamp] of snapshot.flushed.toArray().entries())
    if (timestamp > 0) await replica.raiseFlush(db, timestamp);
  let [slot, bytes, checkedBytes] = [fromSlot, 0, 0];
  for await (const rows of snapshot.rows(fromSlot)) {
    if (isStopping()) throw new RedisError('ERR the server is shutting down');
    let count = 0;
    for (const row of rows) {
      const previous = slot;
      ({ slot } = parseKeyLocation(row.key));
      if (bytes >= partBytes && slot !== previous) break;
      bytes += row.bytes + rowOverheadBytes;
      count += 1;
    }
    await awaitAll(rows.slice(0, count), ({ key, record }) =>
      replica.merge(relocate(locator, key), record),
    );
    if (count < rows.length) return slot;
    if (bytes - checkedBytes < spaceCheckBytes) continue;
    checkedBytes = bytes;
    await requireSpace();
  }
  return slotCount;
}

/** A data key contains a hash that depends on the secret of its ring. */
function relocate(locator: KeyLocator, dataKey: Buffer): RecordKey {
  const { db, key, element } = parseDataKey(dataKey);
  const meta = locator.locate(db, key);
  return element.length === 0
    ? meta
    : childRecordKey(meta, Buffer.concat([meta.storageKey, element]));
}
