/**
 * Remembers the last write timestamps of purged keys. A single node purges an expired key
 * immediately, but WATCH must still detect that the key existed. Keys are hashed into a fixed
 * number of buckets, so occasional false positives are possible.
 */

import type { Timestamp } from '../../model/causal/stamp-clock.ts';
import type { Place } from '../records/place.ts';

const sharesMax = 2 ** 14;

export class PastLives {
  readonly #stamps = new Float64Array(sharesMax);

  /** Records the purge of a key that was last written at `timestamp`. */
  note(place: Place, stamp: Timestamp): void {
    const at = shareOf(place);
    this.#stamps[at] = Math.max(this.#stamps[at] ?? 0, stamp);
  }

  /**
   * Returns an upper bound on the last write timestamp of the key's purged records, or 0 if there
   * were none.
   */
  lastOf(place: Place): Timestamp {
    return this.#stamps[shareOf(place)] ?? 0;
  }
}

/** Adds the database number, because a key name has the same hash in every database. */
function shareOf({ db, hash32 }: Place): number {
  return (hash32 + db) % sharesMax;
}
