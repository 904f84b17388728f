/**
 * Read repair (Dynamo 5) for bundled reads. If owners hold different versions, usually a write is
 * under way to them. So they are read again when it must have ended, and only a remaining
 * difference is repaired.
 */
import type { Place } from '../../../storage/records/place.ts';
import type { Waiting } from '../common/delay-line.ts';
import { QuorumRead, type ReadParts } from './quorum-read.ts';

/** How many keys may wait for this; others are left to the next read. */
const looksMax = 256;

export class SecondLooks {
  readonly #parts: ReadParts;
  /** The waiting keys, by `memoryHash`. */
  readonly #keys = new Set<number>();

  constructor(parts: ReadParts) {
    this.#parts = parts;
  }

  /** `r`: how many owners to ask, as the read did. */
  add(place: Place, r: number): void {
    if (this.#keys.size >= looksMax || this.#keys.has(place.memoryHash)) return;
    this.#keys.add(place.memoryHash);
    const look: Waiting = {
      waited: () => {
        this.#keys.delete(place.memoryHash);
        new QuorumRead(this.#parts, place, r).start();
      },
    };
    this.#parts.deadline.add(look);
  }
}
