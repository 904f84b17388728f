/**
 * Finds the metadata that must travel with a batch of elements. A region that lacked it would recreate
 * the collection without its expiry, or take the elements for expired ones (rule: elements with metadata).
 */

import { mapDefined } from '../../base/arrays.ts';
import { andThen, type MaybePromise } from '../../base/maybe-promise.ts';
import type { Record } from '../../model/causal/record.ts';
import { encodeRecord } from '../../model/causal/record-codec.ts';
import { parentRecordKey, type RecordKey } from '../../storage/records/record-key.ts';
import { overlappingR } from '../quorum/read-quorum-tracker.ts';
import { QuorumRead, type QuorumReadDeps } from '../reads/quorum-read.ts';
import type { OutgoingRecord } from '../replicator/commit-messages.ts';

export async function readMetadataFor(
  deps: QuorumReadDeps,
  records: readonly OutgoingRecord[],
): Promise<readonly OutgoingRecord[]> {
  const missing = new Map<string, RecordKey>();
  for (const { recordKey } of records) {
    const meta = recordKey.isElement ? parentRecordKey(recordKey) : undefined;
    if (meta !== undefined) missing.set(meta.id, meta);
  }
  if (missing.size === 0) return [];
  for (const { recordKey } of records) if (!recordKey.isElement) missing.delete(recordKey.id);
  const found = await Promise.all(
    [...missing.values()].map((recordKey) =>
      andThen(readRecord(deps, recordKey), (record) =>
        record.vv.length === 0 ? undefined : { recordKey, bytes: encodeRecord(record) },
      ),
    ),
  );
  return mapDefined(found, (one) => one);
}

/** The executor of a cross-group transaction does not own all of its keys. */
function readRecord(deps: QuorumReadDeps, recordKey: RecordKey): MaybePromise<Record> {
  if (deps.ring.isOwner(recordKey.slot)) return deps.replica.readRecord(recordKey);
  const { n, w } = deps.settings().quorum(recordKey.db);
  return new QuorumRead(deps, recordKey, overlappingR(n, w), { skipsProposals: true }).start();
}
