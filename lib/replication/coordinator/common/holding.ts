/** Describes one replica's version of a key or element, for DYN.EXPLAIN. */
import { andThen, type MaybePromise } from '../../../base/later.ts';
import type { Record } from '../../../model/causal/record.ts';
import { encodeCausalState } from '../../../model/causal/record-codec.ts';
import { activeSnapshots } from '../../../storage/records/fills.ts';
import { parentRecordKey, type RecordKey } from '../../../storage/records/place.ts';
import type { Replica } from '../../../storage/replica/replica.ts';
import type { Explanation } from './coordinator.ts';

export type Holding = Pick<Explanation['owners'][number], 'version' | 'siblings'>;

export const nothingHeld: Holding = { version: undefined, siblings: 0 };

type Hash = (bytes: Buffer) => Buffer;

export function holdingOf(replica: Replica, hash: Hash, place: RecordKey): MaybePromise<Holding> {
  return andThen(replica.readRecord(place), (record) =>
    record.vv.length === 0 && place.isElement
      ? cratedHolding(replica, hash, place)
      : holdingIn(record, hash),
  );
}

function holdingIn(record: Record, hash: Hash): Holding {
  if (record.vv.length === 0) return nothingHeld;
  return {
    version: hash(encodeCausalState(record)).toString('hex'),
    siblings: record.siblings.length,
  };
}

/**
 * An element without its own record may be stored in a chunk. It then has the version of the
 * collection's snapshots.
 */
function cratedHolding(replica: Replica, hash: Hash, place: RecordKey): MaybePromise<Holding> {
  return andThen(replica.readRecord(parentRecordKey(place)), (head) => {
    const fills = activeSnapshots(head);
    if (fills.length === 0) return nothingHeld;
    return andThen(replica.staging.hasElement(place), (isThere) =>
      isThere ? { ...holdingIn({ vv: fills, siblings: [] }, hash), siblings: 1 } : nothingHeld,
    );
  });
}
