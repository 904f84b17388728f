/**
 * Remembers the records that the reaper has just purged here. A region that is a moment behind may still
 * send them, and they would then have to be reaped again.
 */

import { type Hash64, hash64Equals } from '../../base/keyed-hash.ts';
import type { Clock } from '../../base/runtime/interfaces.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';

const generationMs = 10_000;
const maxGenerationSize = 100_000;

export class RecentPurges {
  readonly #clock: Clock;
  #young = new Map<string, Hash64>();
  #old = new Map<string, Hash64>();
  #youngSinceMs = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  add({ id }: RecordKey, { low, high }: Hash64): void {
    this.#age();
    this.#young.set(id, { low, high });
  }

  /** `hash` is called only if the record has been purged. */
  has(recordKey: RecordKey, hash: () => Hash64): boolean {
    if (this.#young.size + this.#old.size === 0) return false;
    this.#age();
    const purged = this.#young.get(recordKey.id) ?? this.#old.get(recordKey.id);
    return purged !== undefined && hash64Equals(purged, hash());
  }

  #age(): void {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - this.#youngSinceMs < generationMs && this.#young.size < maxGenerationSize) return;
    this.#old = nowMs - this.#youngSinceMs < 2 * generationMs ? this.#young : new Map();
    this.#young = new Map();
    this.#youngSinceMs = nowMs;
  }
}
