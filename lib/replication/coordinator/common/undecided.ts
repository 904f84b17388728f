/**
 * Writes that have begun at this node and have not decided yet what becomes of their record: they
 * wait for the ring, for a quorum or for the disk. An EXEC that has a key for itself begins after
 * them.
 *
 * One that turns out to lack something when it is to decide begins a line for its key. Later ones
 * join that, and get what they lack meanwhile, but decide in their order.
 */
import type { Deferred, Later } from '../../../base/later.ts';
import type { Place } from '../../../storage/records/place.ts';

export class Undecided {
  readonly #writes = new Map<string, Set<Deferred<void>>>();
  /** The last write in the line of each key that has one. */
  readonly #lastInLine = new Map<string, Deferred<void>>();

  has(place: Place): boolean {
    return this.#writes.size > 0 && this.#writes.has(place.id);
  }

  /** The caller settles `write` through `end`. */
  begin({ id }: Place, write: Deferred<void>): void {
    const others = this.#writes.get(id);
    if (others === undefined) this.#writes.set(id, new Set([write]));
    else others.add(write);
  }

  hasLine(place: Place): boolean {
    return this.#lastInLine.size > 0 && this.#lastInLine.has(place.id);
  }

  /** Answers the write before it; undefined: it is the first. */
  joinLine({ id }: Place, write: Deferred<void>): Deferred<void> | undefined {
    const before = this.#lastInLine.get(id);
    this.#lastInLine.set(id, write);
    return before;
  }

  /** It has decided, or never will. Any time, again and again. */
  end({ id }: Place, write: Deferred<void>): void {
    const writes = this.#writes.get(id);
    if (writes?.delete(write) === true && writes.size === 0) this.#writes.delete(id);
    if (this.#lastInLine.get(id) === write) this.#lastInLine.delete(id);
    write.settle();
  }

  /** Settles once those that are under way now have decided. */
  settled(places: readonly Place[]): Later<void> {
    return places.some((place) => this.has(place)) ? this.#decided(places) : undefined;
  }

  async #decided(places: readonly Place[]): Promise<void> {
    for (const { id } of places) {
      const writes = this.#writes.get(id);
      if (writes !== undefined) for (const write of [...writes]) await write;
    }
  }
}
