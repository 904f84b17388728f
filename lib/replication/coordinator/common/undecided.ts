/**
 * Tracks writes that have started on this node but have not executed yet, because they are waiting
 * for the ring, a quorum read or the disk. An EXEC that has locked a key waits for them.
 *
 * If a write finds a prerequisite missing when it is about to execute, it starts a queue for its
 * key. Later writes join the queue. They fetch their prerequisites concurrently but execute in
 * order.
 */
import type { Deferred, MaybePromise } from '../../../base/later.ts';
import type { RecordKey } from '../../../storage/records/place.ts';

export class Undecided {
  readonly #writes = new Map<string, Set<Deferred<void>>>();
  /** The last write in each key's queue. */
  readonly #lastInLine = new Map<string, Deferred<void>>();

  has(place: RecordKey): boolean {
    return this.#writes.size > 0 && this.#writes.has(place.id);
  }

  /** Registers a write. The caller must later call `end`, which resolves `write`. */
  begin({ id }: RecordKey, write: Deferred<void>): void {
    const others = this.#writes.get(id);
    if (others === undefined) this.#writes.set(id, new Set([write]));
    else others.add(write);
  }

  hasLine(place: RecordKey): boolean {
    return this.#lastInLine.size > 0 && this.#lastInLine.has(place.id);
  }

  /** Appends `write` to the key's queue and returns its predecessor, if any. */
  joinLine({ id }: RecordKey, write: Deferred<void>): Deferred<void> | undefined {
    const before = this.#lastInLine.get(id);
    this.#lastInLine.set(id, write);
    return before;
  }

  /** Marks a write as executed or abandoned. Idempotent and safe to call at any time. */
  end({ id }: RecordKey, write: Deferred<void>): void {
    const writes = this.#writes.get(id);
    if (writes?.delete(write) === true && writes.size === 0) this.#writes.delete(id);
    if (this.#lastInLine.get(id) === write) this.#lastInLine.delete(id);
    write.resolve();
  }

  /** Resolves once the writes now pending on these keys have executed. */
  settled(places: readonly RecordKey[]): MaybePromise<void> {
    return places.some((place) => this.has(place)) ? this.#decided(places) : undefined;
  }

  async #decided(places: readonly RecordKey[]): Promise<void> {
    for (const { id } of places) {
      const writes = this.#writes.get(id);
      if (writes !== undefined) for (const write of [...writes]) await write;
    }
  }
}
