/**
 * Tracks local multi-key transactions that have not reached W replicas yet. Until they have, this
 * node does not serve their keys to peers or read-repair them individually, because a later reader
 * could then see a partial transaction.
 */

import type { Deferred } from '../../base/maybe-promise.ts';
import { noop } from '../../base/maybe-promise.ts';
import { TransientMap } from '../../base/transient-map.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';

export class UnreplicatedTransactions {
  /** The replication outcome of the latest transaction on each key, by key id. */
  readonly #byKey = new TransientMap<string, Deferred<void>>();
  readonly #bySlot = new Map<number, readonly Deferred<void>[]>();

  /** Tracks `keys` until `outcome`, the replication of their transaction, settles. */
  track(keys: Iterable<string>, outcome: Deferred<void>): void {
    const ids = [...keys];
    for (const id of ids) this.#byKey.set(id, outcome);
    const end = (): void => {
      for (const id of ids) if (this.#byKey.get(id) === outcome) this.#byKey.delete(id);
    };
    outcome.listen(end, end);
  }

  /** Tracks the slots of an accepted proposal until it is applied or dropped. */
  trackSlots(slots: readonly number[], shown: Deferred<void>): void {
    const distinct = new Set(slots);
    // A proposal can span thousands of slots, so all slots with no other proposal share one array.
    const alone = [shown];
    for (const slot of distinct)
      this.#bySlot.set(slot, this.#bySlot.get(slot)?.concat(alone) ?? alone);
    shown.listen(() => {
      for (const slot of distinct) {
        const all = this.#bySlot.get(slot);
        const others = all === alone ? undefined : all?.filter((other) => other !== shown);
        if (others === undefined || others.length === 0) this.#bySlot.delete(slot);
        else this.#bySlot.set(slot, others);
      }
    }, noop);
  }

  /** Returns the pending replication of the transaction that wrote the key, if any. */
  pendingFor(recordKey: RecordKey): Deferred<void> | undefined {
    return this.#byKey.size === 0 ? undefined : this.#byKey.get(recordKey.id);
  }

  /**
   * Returns a promise that resolves once the proposal blocking reads of the key is applied or
   * dropped.
   */
  proposalFor({ slot }: RecordKey): Deferred<void> | undefined {
    return this.#bySlot.size === 0 ? undefined : this.#bySlot.get(slot)?.[0];
  }

  /** Returns the pending transaction or proposal that blocks a peer's read of the key. */
  hiding(recordKey: RecordKey): Deferred<void> | undefined {
    return this.pendingFor(recordKey) ?? this.proposalFor(recordKey);
  }
}
