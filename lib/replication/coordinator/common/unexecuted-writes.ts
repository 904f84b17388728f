/**
 * Tracks writes that have started on this node but have not executed yet, because they are waiting
 * for the ring, a quorum read or the disk. An EXEC that has locked a key waits for them.
 *
 * If a write finds a prerequisite missing when it is about to execute, it starts a queue for its
 * key. Later writes join the queue. They fetch their prerequisites concurrently but execute in
 * order.
 */
import type { Deferred, MaybePromise } from '../../../base/maybe-promise.ts';
import type { RecordKey } from '../../../storage/records/record-key.ts';

export class UnexecutedWrites {
  readonly #writes = new Map<string, Set<Deferred<void>>>();
  /** The last write in each key's queue. */
  readonly #queueTails = new Map<string, Deferred<void>>();

  has(recordKey: RecordKey): boolean {
    return this.#writes.size > 0 && this.#writes.has(recordKey.id);
  }

  /** Registers a write. The caller must later call `end`, which resolves `write`. */
  begin({ id }: RecordKey, write: Deferred<void>): void {
    const others = this.#writes.get(id);
    if (others === undefined) this.#writes.set(id, new Set([write]));
    else others.add(write);
  }

  hasQueue(recordKey: RecordKey): boolean {
    return this.#queueTails.size > 0 && this.#queueTails.has(recordKey.id);
  }

  /** Appends `write` to the key's queue and returns its predecessor, if any. */
  enqueue({ id }: RecordKey, write: Deferred<void>): Deferred<void> | undefined {
    const previous = this.#queueTails.get(id);
    this.#queueTails.set(id, write);
    return previous;
  }

  /** Marks a write as executed or abandoned. Idempotent and safe to call at any time. */
  end({ id }: RecordKey, write: Deferred<void>): void {
    const writes = this.#writes.get(id);
    if (writes?.delete(write) === true && writes.size === 0) this.#writes.delete(id);
    if (this.#queueTails.get(id) === write) this.#queueTails.delete(id);
    write.resolve();
  }

  /** Resolves once the writes now pending on these keys have executed. */
  settled(recordKeys: readonly RecordKey[]): MaybePromise<void> {
    return recordKeys.some((recordKey) => this.has(recordKey))
      ? this.#waitForWrites(recordKeys)
      : undefined;
  }

  async #waitForWrites(recordKeys: readonly RecordKey[]): Promise<void> {
    for (const { id } of recordKeys) {
      const writes = this.#writes.get(id);
      if (writes !== undefined) for (const write of [...writes]) await write;
    }
  }
}
