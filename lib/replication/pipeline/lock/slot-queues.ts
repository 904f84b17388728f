/**
 * Queues and batches transactions by slot. Each transaction needs a quorum read that started after
 * it arrived. Transactions that arrive while a conflicting batch is running share the next read, so
 * twenty workers popping from one queue cost the round trips of one. They execute in order, each on
 * the result of the previous one.
 *
 * A running batch blocks the first slot of each of its transactions and all slots that it has
 * leased. Other slots, for which it is still waiting, remain available, so later transactions may
 * overtake it there.
 */

import { appendItem } from '../../../base/arrays.ts';
import { TransientMap } from '../../../base/transient-map.ts';

export interface SlotQueueEntry {
  /** The slots of the transaction's keys. */
  readonly slots: readonly number[];
  /**
   * True for a rerun after missing data. It goes first, before the keys that it discovered become
   * outdated.
   */
  readonly isRerun?: boolean;
  /** Called when the preceding batch has finished. */
  advance?(): void;
  /** Fails the transaction without running it. */
  fail(error: unknown): void;
}

/** Reports the slots that the running batch holds exclusively until it finishes. */
export type ClaimSlots = (slots: readonly number[]) => void;

/** Runs a batch and returns the entries that must wait for the next one. */
export type RunBatch<T extends SlotQueueEntry> = (
  batch: readonly T[],
  claim: ClaimSlots,
) => Promise<readonly T[]>;

/** The pseudo-slot on which transactions without keys queue. */
const noSlot = -1;

export class SlotQueues<T extends SlotQueueEntry> {
  readonly #serve: RunBatch<T>;
  /** For each slot claimed by a running batch, the transactions waiting for the next batch. */
  readonly #late = new TransientMap<number, T[]>();

  constructor(serve: RunBatch<T>) {
    this.#serve = serve;
  }

  isClaimed(slot: number): boolean {
    return this.#late.size > 0 && this.#late.has(slot);
  }

  /** Queues each entry behind a running batch with which it conflicts. The others form a new batch. */
  join(entries: readonly T[]): void {
    const free: T[] = [];
    for (const entry of entries) {
      const slot = entry.slots.find((one) => this.#late.has(one)) ?? firstSlot(entry);
      (this.#late.get(slot) ?? free).push(entry);
    }
    if (free.length > 0) void this.#begin(free);
  }

  async #begin(first: readonly T[]): Promise<void> {
    let batch = first;
    for (;;) {
      const late: T[] = [];
      let claimed: number[] = [];
      const claim = (slots: readonly number[]): void => {
        for (const slot of slots) {
          if (this.#late.has(slot)) continue;
          this.#late.set(slot, late);
          claimed = appendItem(claimed, slot);
        }
      };
      claim(batch.map(firstSlot));
      let left: readonly T[] = [];
      try {
        left = await this.#serve(batch, claim);
      } catch (error) {
        for (const entry of batch) entry.fail(error);
      }
      for (const slot of claimed) this.#late.delete(slot);
      if (left.length + late.length === 0) return;
      const next = [...left, ...late];
      batch = [...next.filter(({ isRerun }) => isRerun), ...next.filter((entry) => !entry.isRerun)];
      for (const entry of batch) entry.advance?.();
    }
  }
}

function firstSlot({ slots }: SlotQueueEntry): number {
  return slots[0] ?? noSlot;
}
