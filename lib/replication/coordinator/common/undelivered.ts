/**
 * Tracks local multi-key transactions that have not reached W replicas yet. Until they have, this
 * node does not serve their keys to peers or read-repair them individually, because a later reader
 * could then see a partial transaction.
 */
import type { Deferred } from '../../../base/later.ts';
import type { RecordKey } from '../../../storage/records/place.ts';

export class Undelivered {
  /** The replication outcome of the latest transaction on each key, by key id. */
  readonly #units = new Map<string, Deferred<void>>();

  /** Tracks `keys` until `outcome`, the replication of their transaction, settles. */
  note(keys: Iterable<string>, outcome: Deferred<void>): void {
    const ids = [...keys];
    for (const id of ids) this.#units.set(id, outcome);
    const end = (): void => {
      for (const id of ids) if (this.#units.get(id) === outcome) this.#units.delete(id);
    };
    outcome.listen(end, end);
  }

  /** Returns the pending replication of the transaction that wrote the key, if any. */
  of({ id }: RecordKey): Deferred<void> | undefined {
    return this.#units.size === 0 ? undefined : this.#units.get(id);
  }
}
