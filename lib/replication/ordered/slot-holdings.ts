/** Remembers the slots that this node has won, so that it can use them again without an election. */

import { hash64Equals } from '../../base/keyed-hash.ts';
import type { Clock } from '../../base/runtime/interfaces.ts';
import { slotCount } from '../../model/ring/slots.ts';
import type { OwnerSets } from './election-core.ts';
import { isQuorum } from './election-core.ts';
import type { Vote } from './ordered-messages.ts';
import type { Election, Proposer } from './proposer.ts';

/** A node that lacks some of a slot's writes holds another election after this long. */
const incompleteMs = 1000;

/**
 * Copies the records that these members have in a slot, and resolves with true if none is missing.
 * Returns undefined if it cannot start now.
 */
export type SlotFetcher = (
  slot: number,
  members: readonly number[],
) => PromiseLike<boolean> | undefined;

export interface SlotHoldingsDeps {
  readonly fetchSlot: SlotFetcher;
  readonly clock: Pick<Clock, 'monotonicMs'>;
  readonly proposer: Pick<Proposer, 'highestBallot'>;
  votersOf(slot: number): OwnerSets;
  /** A counter that increases when this node may have missed writes. That invalidates its cached ballots. */
  generation(): number;
}

export class SlotHoldings {
  readonly #deps: SlotHoldingsDeps;
  readonly #ballots = new Float64Array(slotCount);
  readonly #generations = new Float64Array(slotCount);
  readonly #lastRetryAtMs = new Float64Array(slotCount);
  /** When the ballot must be won again. Infinite if this node is complete. */
  readonly #heldUntilMs = new Float64Array(slotCount);
  readonly #hasChosen = new Uint8Array(slotCount);
  /** The fetch in progress. Cleared by any event after which its result can no longer be trusted. */
  #fetching: { readonly slot: number } | undefined;

  constructor(deps: SlotHoldingsDeps) {
    this.#deps = deps;
  }

  generation(): number {
    return this.#deps.generation();
  }

  /** Returns the cached ballot, or 0 if the slot needs an election. */
  ballotOf(slot: number): number {
    const { clock, proposer } = this.#deps;
    const ballot = this.#ballots[slot] ?? 0;
    if (this.#generations[slot] !== this.generation() || ballot !== proposer.highestBallot(slot))
      return 0;
    const untilMs = this.#heldUntilMs[slot] ?? 0;
    if (untilMs === Number.POSITIVE_INFINITY || this.#fetching?.slot === slot) return ballot;
    return clock.monotonicMs() < untilMs ? ballot : 0;
  }

  /** True if this node has won the slot in this generation, even if it has lost it since. */
  wasWon(slot: number): boolean {
    return this.#generations[slot] === this.generation();
  }

  /** True if this node has every write of the slot, provided that its ballot is still the highest. */
  isComplete(slot: number): boolean {
    return (
      this.#heldUntilMs[slot] === Number.POSITIVE_INFINITY &&
      this.#generations[slot] === this.generation()
    );
  }

  /** True if a proposal was chosen under the cached ballot, so that no earlier one can be recovered. */
  hasChosen(slot: number): boolean {
    return this.#hasChosen[slot] === 1;
  }

  /** A request that was sent before this time may have been retried since (rule: receipts). */
  lastRetryAtMs(slot: number): number {
    return this.#lastRetryAtMs[slot] ?? 0;
  }

  /**
   * Records an election that began in `generation`. This node has all data of a slot if its hash equals
   * that of a majority, and no owner has reported another (rule: complete coordinator).
   */
  record({ claim, votes }: Election, own: Vote | undefined, generation: number): void {
    const { clock, votersOf: voters } = this.#deps;
    const nowMs = clock.monotonicMs();
    const allVotes = [...votes.values()];
    for (let at = 0; at < claim.slots.length; at += 1) {
      const slot = claim.slots[at] as number;
      const isComplete = own?.hasHashes === true && agreeWith(own, at, votes, voters(slot));
      const staysIncomplete = !isComplete && this.wasWon(slot) && !this.isComplete(slot);
      let quietMs = Number.POSITIVE_INFINITY;
      for (const { slots } of allVotes) quietMs = Math.min(quietMs, slots[at]?.quietMs ?? 0);
      this.#ballots[slot] = claim.ballots[at] ?? 0;
      this.#generations[slot] = generation;
      this.#lastRetryAtMs[slot] = nowMs - quietMs;
      this.#heldUntilMs[slot] = isComplete ? Number.POSITIVE_INFINITY : nowMs + incompleteMs;
      this.#hasChosen[slot] = 0;
      this.#forgetFetch(slot);
      if (staysIncomplete && own !== undefined) this.#fetch(slot, own, votes);
    }
  }

  /**
   * The hashes of a busy slot may never be equal, because each owner removes dead rows at its own pace.
   * Having everything that the voters had is just as good (rule: fetched slots).
   */
  #fetch(slot: number, own: Vote, votes: Election['votes']): void {
    const [owners = [], ...otherLayouts] = this.#deps.votersOf(slot);
    const voters = owners.filter((owner) => votes.has(owner));
    const isIntact = (voter: number): boolean => votes.get(voter)?.mayHaveLost === false;
    if (otherLayouts.length > 0 || !voters.every(isIntact)) return;
    const others = voters.filter((voter) => votes.get(voter) !== own);
    const fetched = others.length < voters.length ? this.#deps.fetchSlot(slot, others) : undefined;
    if (fetched === undefined) return;
    const fetching = { slot };
    this.#fetching = fetching;
    void fetched.then((hasAll) => {
      if (this.#fetching !== fetching) return;
      this.#fetching = undefined;
      if (hasAll) this.#heldUntilMs[slot] = Number.POSITIVE_INFINITY;
    });
  }

  #forgetFetch(slot: number): void {
    if (this.#fetching?.slot === slot) this.#fetching = undefined;
  }

  markChosen(slots: readonly number[]): void {
    for (const slot of slots) this.#hasChosen[slot] = 1;
  }

  markIncomplete(slots: readonly number[]): void {
    const untilMs = this.#deps.clock.monotonicMs() + incompleteMs;
    for (const slot of slots) {
      this.#heldUntilMs[slot] = Math.min(untilMs, this.#heldUntilMs[slot] ?? 0);
      this.#forgetFetch(slot);
    }
  }

  release(slots: readonly number[]): void {
    for (const slot of slots) {
      this.#heldUntilMs[slot] = 0;
      this.#forgetFetch(slot);
    }
  }
}

/** True if a majority has this node's hash for the slot at position `at`, and no owner has another. */
function agreeWith(own: Vote, at: number, votes: Election['votes'], sets: OwnerSets): boolean {
  const ownHash = own.slots[at];
  const isEqual = (member: number): boolean => {
    const vote = votes.get(member);
    const hash = vote?.hasHashes && !vote.mayHaveLost ? vote.slots[at] : undefined;
    return hash !== undefined && ownHash !== undefined && hash64Equals(hash, ownHash);
  };
  const differs = (member: number): boolean => votes.has(member) && !isEqual(member);
  return isQuorum(sets, isEqual) && !sets[0]?.some(differs);
}
