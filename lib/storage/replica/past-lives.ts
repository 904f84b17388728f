/**
 * The last stamps of keys of which nothing is stored any more. A node that is alone forgets an
 * expired key at once; a client that watches the key has to learn all the same that it was there.
 * Keys share a few thousand numbers, so now and then one seems to have lived that has not.
 */

import type { Stamp } from '../../model/causal/stamp-clock.ts';
import type { Place } from '../records/place.ts';

const sharesMax = 2 ** 14;

export class PastLives {
  readonly #stamps = new Float64Array(sharesMax);

  /** The record of a key goes, which was last written with this stamp. */
  note(place: Place, stamp: Stamp): void {
    const at = shareOf(place);
    this.#stamps[at] = Math.max(this.#stamps[at] ?? 0, stamp);
  }

  /** No record of the key that is gone was written later; 0: there was none. */
  lastOf(place: Place): Stamp {
    return this.#stamps[shareOf(place)] ?? 0;
  }
}

/** Keys of one name in several databases have the same hash, and numbers of their own here. */
function shareOf({ db, hash32 }: Place): number {
  return (hash32 + db) % sharesMax;
}
