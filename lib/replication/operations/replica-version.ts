/** Describes one replica's version of a key or element, for DYN.EXPLAIN. */

import { mapKey } from '../../base/bytes.ts';
import { andThen, type MaybePromise } from '../../base/maybe-promise.ts';
import type { Record } from '../../model/causal/record.ts';
import { encodeCausalState } from '../../model/causal/record-codec.ts';
import { elementKinds, parseElementKey } from '../../storage/engine/element-keys.ts';
import { activeSnapshots } from '../../storage/records/base-snapshots.ts';
import { activePacks, packedRecord } from '../../storage/records/packed-elements.ts';
import { parentRecordKey, type RecordKey } from '../../storage/records/record-key.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import type { KeyExplanation } from './coordinator.ts';

export type ReplicaVersion = Pick<KeyExplanation['owners'][number], 'version' | 'siblings'>;

export const noReplicaVersion: ReplicaVersion = { version: undefined, siblings: 0 };

type Hash = (bytes: Buffer) => Buffer;

export function readReplicaVersion(
  replica: Replica,
  hash: Hash,
  recordKey: RecordKey,
): MaybePromise<ReplicaVersion> {
  return andThen(replica.readRecord(recordKey), (record) =>
    record.vv.length === 0 && recordKey.isElement
      ? readChunkedVersion(replica, hash, recordKey)
      : describeRecord(record, hash),
  );
}

function describeRecord(record: Record, hash: Hash): ReplicaVersion {
  if (record.vv.length === 0) return noReplicaVersion;
  return {
    version: hash(encodeCausalState(record)).toString('hex'),
    siblings: record.siblings.length,
  };
}

/**
 * An element without its own record may be stored in a pack or a chunk. In a chunk, it has the
 * version of the collection's snapshots.
 */
function readChunkedVersion(
  replica: Replica,
  hash: Hash,
  recordKey: RecordKey,
): MaybePromise<ReplicaVersion> {
  return andThen(replica.readRecord(parentRecordKey(recordKey)), (meta) => {
    const { kind, name } = parseElementKey(recordKey.storageKey);
    const packed = packedRecord(activePacks(meta), elementKinds[kind], mapKey(name));
    const snapshots = activeSnapshots(meta);
    if (packed.vv.length > 0 || snapshots.length === 0) return describeRecord(packed, hash);
    return andThen(replica.staging.hasElement(recordKey), (exists) =>
      exists
        ? { ...describeRecord({ vv: snapshots, siblings: [] }, hash), siblings: 1 }
        : noReplicaVersion,
    );
  });
}
