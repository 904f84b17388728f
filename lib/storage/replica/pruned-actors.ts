/**
 * Remembers the actors that a record's owners have agreed to prune from its version vector
 * (replication/antientropy/reaper.ts). Owners prune at different times while writes continue, so
 * in-flight replication could reintroduce the actors everywhere. To prevent that, they are stripped
 * from incoming records for a while.
 */
import { ownedCopy } from '../../base/bytes.ts';
import { LinkedMap } from '../../base/linked-map.ts';
import type { Clock } from '../../base/runtime/interfaces.ts';
import { pruneDots, type Record } from '../../model/causal/record.ts';
import { joinVectors, type VersionVector } from '../../model/causal/version-vector.ts';
import type { RecordKey } from '../records/record-key.ts';

interface PrunedEntry {
  readonly storageKey: Buffer;
  readonly past: VersionVector;
  readonly untilMs: number;
}

/**
 * Maximum number of records tracked. For evicted records, pruned actors may reappear and be pruned
 * again.
 */
const maxRecords = 50_000;

export class PrunedActors {
  readonly #clock: Clock;
  /** By the hash of the key, oldest first. */
  readonly #records = new LinkedMap<number, PrunedEntry>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  add({ memoryHash, storageKey }: RecordKey, past: VersionVector, forMs: number): void {
    const nowMs = this.#clock.monotonicMs();
    for (let { oldest } = this.#records; oldest !== undefined; { oldest } = this.#records) {
      if (oldest.value.untilMs > nowMs && this.#records.size < maxRecords) break;
      this.#records.delete(oldest.key);
    }
    const known = this.#records.get(memoryHash);
    const isSame = known?.storageKey.equals(storageKey) === true;
    this.#records.set(memoryHash, {
      storageKey: ownedCopy(storageKey),
      past: isSame ? joinVectors(known.past, past) : past,
      untilMs: nowMs + forMs,
    });
  }

  /** True if the record may have recently pruned actors. */
  has({ memoryHash }: RecordKey): boolean {
    return this.#records.size > 0 && this.#records.has(memoryHash);
  }

  /** Removes recently pruned actors from a record received from a peer. */
  strip({ memoryHash, storageKey }: RecordKey, incoming: Record): Record {
    if (this.#records.size === 0) return incoming;
    const known = this.#records.get(memoryHash);
    if (known === undefined || known.untilMs <= this.#clock.monotonicMs()) return incoming;
    return known.storageKey.equals(storageKey) ? pruneDots(incoming, known.past) : incoming;
  }

  /** Removes recently pruned actors from a client's causal context. */
  stripFromContext(recordKey: RecordKey, vv: VersionVector): VersionVector {
    return this.strip(recordKey, { vv, siblings: [] }).vv;
  }
}
