/**
 * Remembers the slots on which this node has stored a direct commit since their last election. A
 * coordinator other than its executor may lack that write (rule: complete coordinator).
 */

import { slotCount } from '../../model/ring/slots.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';

const nobody = -1;
const several = -2;
const noSlots: readonly number[] = [];

export class UnfencedWrites {
  /** The executor of each slot's direct commits. Created with the first one. */
  #executors: Int32Array | undefined;

  /** `executor` is undefined if it is not a known member. */
  add(records: readonly { readonly recordKey: RecordKey }[], executor: number = several): void {
    this.#executors ??= new Int32Array(slotCount).fill(nobody);
    for (const { recordKey } of records) {
      const known = this.#executors[recordKey.slot];
      this.#executors[recordKey.slot] = known === nobody || known === executor ? executor : several;
    }
  }

  /** Called for an election, whose votes show whether the winner has the writes. */
  clear(slots: readonly number[]): void {
    if (this.#executors !== undefined) for (const slot of slots) this.#executors[slot] = nobody;
  }

  /** Returns those of the slots that have a direct commit from an executor other than `member`. */
  unknownTo(member: number, slots: readonly number[]): readonly number[] {
    const executors = this.#executors;
    if (executors === undefined) return noSlots;
    return slots.filter((slot) => executors[slot] !== nobody && executors[slot] !== member);
  }
}
