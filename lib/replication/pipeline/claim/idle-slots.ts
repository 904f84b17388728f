/**
 * Chooses the slots that an election wins in advance. After a start or a failure, a busy node would
 * otherwise hold thousands of elections, each of which costs as much as a write.
 */

import type { RingView } from '../../../cluster/leadership/ring-view.ts';
import { slotCount } from '../../../model/ring/slots.ts';
import type { LockTable } from '../../locks/lock-table.ts';
import type { Consensus } from '../../ordered/consensus.ts';
import type { Failover } from '../../ordered/failover.ts';
import type { SlotHoldings } from '../../ordered/slot-holdings.ts';

export interface IdleSlotsDeps {
  readonly claimed: LockTable;
  readonly consensus: Pick<Consensus, 'voters'>;
  readonly failover: Pick<Failover, 'executorOf'>;
  readonly holdings: SlotHoldings;
  readonly locks: LockTable;
  readonly ring: RingView;
}

const maxSlots = 128;
const maxScannedSlots = 4096;

export class IdleSlots {
  readonly #deps: IdleSlotsDeps;
  #generation = 0;
  /** The number of elections for unclaimed slots in this generation. */
  #demand = 0;

  constructor(deps: IdleSlotsDeps) {
    this.#deps = deps;
  }

  /**
   * Returns slots that have the same voters as `wanted` (rule: idle slots). Their number grows with each
   * call, so a node that uses few slots wins few others.
   */
  choose(wanted: number): readonly number[] {
    const { claimed, consensus, holdings, locks } = this.#deps;
    if (holdings.wasWon(wanted) || !this.#coordinates(wanted)) return [];
    if (this.#generation !== holdings.generation()) this.#demand = 0;
    this.#generation = holdings.generation();
    const count = Math.min(this.#demand, maxSlots);
    this.#demand += 1;
    const voters = consensus.voters.of(wanted);
    const slots: number[] = [];
    for (let step = 1; step < maxScannedSlots && slots.length < count; step += 1) {
      const slot = (wanted + step) % slotCount;
      if (consensus.voters.of(slot) !== voters || holdings.wasWon(slot)) continue;
      if (this.#coordinates(slot) && !locks.holderOf(slot) && !claimed.holderOf(slot))
        slots.push(slot);
    }
    return slots;
  }

  /** False while this node only suspects the coordinator, or another owner still hears it. */
  #coordinates(slot: number): boolean {
    const { failover, ring } = this.#deps;
    return ring.coordinatorOf(slot) === ring.self && failover.executorOf(slot) === ring.self;
  }
}
