/**
 * Merges records received from peers into local records without creating a new dot. Incoming
 * records use borrowed buffers, and are copied only if the local row must first be read from disk.
 */

import { ownedCopy } from '../../base/bytes.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import { mergeRecords, type Record } from '../../model/causal/record.ts';
import {
  compareVersions,
  coversDot,
  type VersionVector,
} from '../../model/causal/version-vector.ts';
import { haveSameSiblings } from '../../model/causal/visibility.ts';

/**
 * Runs `use`, which must call `take` once. A synchronous call gets the borrowed record; a later
 * call gets a copy.
 */
export function withBorrowedRecord<T>(
  incoming: Record,
  use: (take: () => Record) => MaybePromise<T>,
): MaybePromise<T> {
  let local = incoming;
  let taken = false;
  const result = use(() => {
    taken = true;
    return local;
  });
  if (!taken) local = copyRecord(incoming);
  return result;
}

function copyRecord({ vv, siblings }: Record): Record {
  return {
    vv,
    siblings: siblings.map((sibling) => ({ ...sibling, bytes: ownedCopy(sibling.bytes) })),
  };
}

/**
 * Returns the merged record, or undefined if `incoming` adds nothing. The result is `incoming` itself
 * if that simply replaces the local record.
 */
export function mergeIncoming(
  local: { readonly vv: VersionVector; readonly record: Record },
  incoming: Record,
): Record | undefined {
  if (supersedes(incoming, local.vv)) return incoming;
  // A removal has no dot of its own, so its version vector can equal the local one.
  const isRemoval = incoming.siblings.length === 0 && local.record.siblings.length > 0;
  if (isRemoval && compareVersions(local.vv, incoming.vv) === 'equal') return incoming;
  const merged = mergeRecords(local.record, incoming);
  return merged === local.record ? undefined : merged;
}

/**
 * True if the incoming record dominates the local version vector and all its siblings are new. This
 * is the common case in replication, and the local record then need not be decoded. Without the
 * second condition, a value removed locally by a delete without a dot would be resurrected.
 */
export function supersedes({ vv, siblings }: Record, local: VersionVector): boolean {
  return (
    compareVersions(local, vv) === 'before' && siblings.every(({ dot }) => !coversDot(local, dot))
  );
}

/**
 * Builds the merged record to return to the sender. Reuses the siblings of `incoming` if they are
 * the same; otherwise copies the values, because local buffers are valid only during this tick.
 */
export function mergedRecordForReply(incoming: Record, local: Record): Record {
  const { siblings } = incoming;
  return haveSameSiblings(local, incoming) ? { vv: local.vv, siblings } : copyRecord(local);
}
