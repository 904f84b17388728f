/**
 * Remembers the last write timestamps of purged keys. A single node purges an expired key
 * immediately, but WATCH must still detect that the key existed. Keys are hashed into a fixed
 * number of buckets, so occasional false positives are possible.
 */

import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import type { RecordKey } from '../records/record-key.ts';

const bucketCount = 2 ** 14;

export class PurgedKeyTimestamps {
  readonly #timestamps = new Float64Array(bucketCount);

  /** Records the purge of a key that was last written at `timestamp`. */
  record(recordKey: RecordKey, timestamp: Timestamp): void {
    const at = bucketOf(recordKey);
    this.#timestamps[at] = Math.max(this.#timestamps[at] ?? 0, timestamp);
  }

  /**
   * Returns an upper bound on the last write timestamp of the key's purged records, or 0 if there
   * were none.
   */
  lastWriteOf(recordKey: RecordKey): Timestamp {
    return this.#timestamps[bucketOf(recordKey)] ?? 0;
  }
}

/** Adds the database number, because a key name has the same hash in every database. */
function bucketOf({ db, hash32 }: RecordKey): number {
  return (hash32 + db) % bucketCount;
}
