/**
 * Actors that all owners of a record have agreed to forget (replication/antientropy/reaper.ts). They do so one
 * after the other, while clients go on writing: what is still on its way from one to another would
 * bring the actors back, and then to all. So for a while they are taken out of whatever arrives.
 */
import { own } from '../../base/bytes.ts';
import { LinkedMap } from '../../base/linked-map.ts';
import type { Clock } from '../../base/runtime/ports.ts';
import { type Record, withoutPast } from '../../model/causal/record.ts';
import { join, type VersionVector } from '../../model/causal/version-vector.ts';
import type { Place } from '../records/place.ts';

interface Forgotten {
  readonly storageKey: Buffer;
  readonly past: VersionVector;
  readonly untilMs: number;
}

/** Records remembered at once; the actors of others may come back, and be forgotten again. */
const recordsMax = 50_000;

export class ForgottenActors {
  readonly #clock: Clock;
  /** By the hash of the key, oldest first. */
  readonly #records = new LinkedMap<number, Forgotten>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  note({ memoryHash, storageKey }: Place, past: VersionVector, forMs: number): void {
    const nowMs = this.#clock.monotonicMs();
    for (let { oldest } = this.#records; oldest !== undefined; { oldest } = this.#records) {
      if (oldest.value.untilMs > nowMs && this.#records.size < recordsMax) break;
      this.#records.delete(oldest.key);
    }
    const known = this.#records.get(memoryHash);
    const isSame = known?.storageKey.equals(storageKey) === true;
    this.#records.set(memoryHash, {
      storageKey: own(storageKey),
      past: isSame ? join(known.past, past) : past,
      untilMs: nowMs + forMs,
    });
  }

  /** Whether some actor of the record may have to be taken out. */
  has({ memoryHash }: Place): boolean {
    return this.#records.size > 0 && this.#records.has(memoryHash);
  }

  /** What a peer holds of a key, without the actors that this node has forgotten. */
  takeOut({ memoryHash, storageKey }: Place, incoming: Record): Record {
    if (this.#records.size === 0) return incoming;
    const known = this.#records.get(memoryHash);
    if (known === undefined || known.untilMs <= this.#clock.monotonicMs()) return incoming;
    return known.storageKey.equals(storageKey) ? withoutPast(incoming, known.past) : incoming;
  }

  /** The same for what a client has seen of a key before the actors were forgotten. */
  takeOutOfContext(place: Place, vv: VersionVector): VersionVector {
    return this.takeOut(place, { vv, siblings: [] }).vv;
  }
}
