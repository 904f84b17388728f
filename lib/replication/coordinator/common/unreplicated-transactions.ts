/**
 * Tracks local multi-key transactions that have not reached W replicas yet. Until they have, this
 * node does not serve their keys to peers or read-repair them individually, because a later reader
 * could then see a partial transaction.
 */

import type { Deferred } from '../../../base/maybe-promise.ts';
import type { RecordKey } from '../../../storage/records/record-key.ts';

export class UnreplicatedTransactions {
  /** The replication outcome of the latest transaction on each key, by key id. */
  readonly #byKey = new Map<string, Deferred<void>>();

  /** Tracks `keys` until `outcome`, the replication of their transaction, settles. */
  track(keys: Iterable<string>, outcome: Deferred<void>): void {
    const ids = [...keys];
    for (const id of ids) this.#byKey.set(id, outcome);
    const end = (): void => {
      for (const id of ids) if (this.#byKey.get(id) === outcome) this.#byKey.delete(id);
    };
    outcome.listen(end, end);
  }

  /** Returns the pending replication of the transaction that wrote the key, if any. */
  pendingFor(recordKey: RecordKey): Deferred<void> | undefined {
    return this.#byKey.size === 0 ? undefined : this.#byKey.get(recordKey.id);
  }
}
