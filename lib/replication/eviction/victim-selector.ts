/**
 * Chooses the keys to evict from a sample: those with the lowest scores. A sample can consist of
 * valuable keys only, such as those of one hash tag, so it is also compared with a reservoir of
 * scores from the whole sweep.
 */
import type { Random } from '../../base/runtime/interfaces.ts';

const reservoirSize = 512;
/** If a sample has no key that is poor by overall standards, its quota shrinks by this factor. */
const reluctance = 10;

export interface Scored {
  readonly score: number;
  readonly bytes: number;
}

export interface SelectionGoal {
  readonly bytes: number;
  /** One key in this many may be chosen. */
  readonly samples: number;
  /** The number of keys in a whole sweep. */
  readonly keys: number;
}

export class VictimSelector {
  readonly #random: Random;
  readonly #reservoir: number[] = [];

  constructor(random: Random) {
    this.#random = random;
  }

  /** Returns at least one key of a sample that is not empty, and no more than the goal needs. */
  select<T extends Scored>(sample: readonly T[], goal: SelectionGoal): readonly T[] {
    const sorted = sample.toSorted((a, b) => a.score - b.score);
    const known = Float64Array.from(this.#reservoir).sort();
    const cutoff = known[Math.floor(known.length / goal.samples)] ?? Number.POSITIVE_INFINITY;
    const quota = sorted.length / goal.samples;
    let count = 0;
    for (let bytes = 0; count < quota && bytes < goal.bytes; count += 1) {
      const next = sorted[count] as T;
      if (next.score > cutoff && count >= quota / reluctance) break;
      bytes += next.bytes;
    }
    for (const { score } of sorted.slice(count)) this.#remember(score, goal.keys);
    return sorted.slice(0, count);
  }

  /** One sweep replaces most of the reservoir. */
  #remember(score: number, keys: number): void {
    const at = this.#random.below(Math.max(Math.ceil(keys / 2), reservoirSize));
    if (this.#reservoir.length < reservoirSize) this.#reservoir.push(score);
    else if (at < reservoirSize) this.#reservoir[at] = score;
  }
}
