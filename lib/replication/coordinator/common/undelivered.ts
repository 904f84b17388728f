/**
 * Units of work of this node that have written several keys and are not held by W nodes yet. Until
 * they are, other nodes are told nothing of these keys, and no reader hands on one of them alone:
 * the next one could be shown a part of the unit.
 */
import type { Deferred } from '../../../base/later.ts';
import type { Place } from '../../../storage/records/place.ts';

export class Undelivered {
  /** The last unit by the id of each key. */
  readonly #units = new Map<string, Deferred<void>>();

  /** `outcome`: of the delivery. */
  note(keys: Iterable<string>, outcome: Deferred<void>): void {
    const ids = [...keys];
    for (const id of ids) this.#units.set(id, outcome);
    const end = (): void => {
      for (const id of ids) if (this.#units.get(id) === outcome) this.#units.delete(id);
    };
    outcome.listen(end, end);
  }

  /** The delivery of the unit that has written the key, while it is under way. */
  of({ id }: Place): Deferred<void> | undefined {
    return this.#units.size === 0 ? undefined : this.#units.get(id);
  }
}
