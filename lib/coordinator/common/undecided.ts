/**
 * Writes that have begun at this node and have not decided yet what becomes of their record: they
 * wait for the ring, for a quorum or for the disk. An EXEC that has a key for itself begins after
 * them.
 */
import { Deferred } from '../../base/later.ts';
import type { Place } from '../../records/place.ts';

export class Undecided {
  readonly #writes = new Map<string, Set<Deferred<void>>>();

  has(place: Place): boolean {
    return this.#writes.size > 0 && this.#writes.has(place.id);
  }

  /** The caller settles what this returns, through `end`. */
  begin({ id }: Place): Deferred<void> {
    const write = new Deferred<void>();
    const others = this.#writes.get(id);
    if (others === undefined) this.#writes.set(id, new Set([write]));
    else others.add(write);
    return write;
  }

  /** It has decided, or never will. Any time, again and again. */
  end({ id }: Place, write: Deferred<void>): void {
    const writes = this.#writes.get(id);
    if (writes?.delete(write) === true && writes.size === 0) this.#writes.delete(id);
    write.settle();
  }

  /** Settles once those that are under way now have decided. */
  async settled(places: readonly Place[]): Promise<void> {
    for (const { id } of places) {
      const writes = this.#writes.get(id);
      if (writes !== undefined) for (const write of [...writes]) await write;
    }
  }
}
