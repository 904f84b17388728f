/** Remembers the slots that this node has won, so that it can use them again without an election. */

import { hash64Equals } from '../../base/keyed-hash.ts';
import { slotCount } from '../../model/ring/slots.ts';
import type { OwnerSets } from './election-core.ts';
import { isQuorum } from './election-core.ts';
import type { Vote } from './ordered-messages.ts';
import type { Election, Proposer } from './proposer.ts';

export class SlotHoldings {
  readonly #proposer: Pick<Proposer, 'highestBallot'>;
  readonly #ballots = new Float64Array(slotCount);
  readonly #lastRetryAtMs = new Float64Array(slotCount);
  /**
   * The claimer's generation at each slot's election. A cached ballot is invalid once the
   * generation changes, because this node may have missed writes.
   */
  readonly #generations = new Float64Array(slotCount);

  constructor(proposer: Pick<Proposer, 'highestBallot'>) {
    this.#proposer = proposer;
  }

  /** Returns the cached ballot, or 0 if the slot needs an election. */
  ballotOf(slot: number, generation: number): number {
    const ballot = this.#ballots[slot] ?? 0;
    return this.#generations[slot] === generation && ballot === this.#proposer.highestBallot(slot)
      ? ballot
      : 0;
  }

  /** A request that was sent before this time may have been retried since (rule: receipts). */
  lastRetryAtMs(slot: number): number {
    return this.#lastRetryAtMs[slot] ?? 0;
  }

  /**
   * Records an election. This node has all data of a slot if its hash equals that of a majority
   * (rule: complete coordinator).
   */
  record(
    { claim, votes }: Election,
    own: Vote | undefined,
    voters: (slot: number) => OwnerSets,
    { generation, nowMs }: { readonly generation: number; readonly nowMs: number },
  ): void {
    for (const [at, slot] of claim.slots.entries()) {
      const ownHash = own?.hasHashes ? own.slots[at] : undefined;
      const isEqual = (member: number): boolean => {
        const vote = votes.get(member);
        const hash = vote?.hasHashes && !vote.mayHaveLost ? vote.slots[at] : undefined;
        return hash !== undefined && ownHash !== undefined && hash64Equals(hash, ownHash);
      };
      let quietMs = Number.POSITIVE_INFINITY;
      for (const { slots } of votes.values()) quietMs = Math.min(quietMs, slots[at]?.quietMs ?? 0);
      this.#ballots[slot] = isQuorum(voters(slot), isEqual) ? (claim.ballots[at] ?? 0) : 0;
      this.#lastRetryAtMs[slot] = nowMs - quietMs;
      this.#generations[slot] = generation;
    }
  }

  release(slots: readonly number[]): void {
    for (const slot of slots) this.#ballots[slot] = 0;
  }
}
