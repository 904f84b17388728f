/**
 * The proposing side of ordered commit: Paxos for each slot, in which the winner of an election
 * keeps its ballot until another node takes the slot (docs/internals/ordered-commit.md).
 */

import { Deferred, noop } from '../../base/maybe-promise.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import { waitAtMost } from '../../base/runtime/interfaces.ts';
import { slotCount } from '../../model/ring/slots.ts';
import type { Acceptor } from './acceptor.ts';
import type { Claim, Proposal } from './acceptor-core.ts';
import type { OwnerSets } from './election-core.ts';
import { countVotes, isQuorum, mergeProposals, renewProposals } from './election-core.ts';
import type { OrderedRequest, Prepare, ReportedProposal, Vote } from './ordered-messages.ts';
import { ProposalSender, type SenderDeps } from './proposal-sender.ts';
import type { CallResult, RoundOptions } from './round.ts';
import { Round, RoundFailure, toCallResult } from './round.ts';

export interface ProposerDeps extends SenderDeps {
  readonly system: Pick<System, 'clock' | 'random' | 'timers'>;
  readonly acceptor: Pick<Acceptor, 'core'>;
  layout(): number;
  /** The slot's voters in each active layout. Equal results must be the same object. */
  votersOf(slot: number): OwnerSets;
  /** True if all members understand the `recover` request. */
  canRecoverSeparately(): boolean;
  /** True if a majority of each slot's voters is up. */
  hasQuorum(slots: readonly number[]): boolean;
  /** Returns the member to ask next, or undefined if the others are down. */
  nearest(members: readonly number[], asked: readonly number[]): number | undefined;
}

export type ElectionRequest = Pick<Prepare, 'retriedSlots' | 'lookUps' | 'lookBackMs'> &
  Pick<Claim, 'slots'>;

type ClaimRequest = Extract<OrderedRequest, { readonly claim: Claim }>;

export interface Election {
  readonly claim: Claim;
  readonly votes: ReadonlyMap<number, Vote>;
}

/** How long to wait for further votes if a voter's receipt log does not reach back far enough. */
const extraVotesMs = 100;
const recentStartMs = 10_000;
/** Maximum prepare rounds per election. A competing proposer could otherwise prolong it forever. */
const maxPasses = 8;
/** How long a confirmation waits for the nearest majority before it asks all owners. */
const hedgeMs = 30;
export const noLookUps: Omit<ElectionRequest, 'slots'> = {
  retriedSlots: [],
  lookUps: [],
  lookBackMs: 0,
};

export class Proposer {
  readonly #deps: ProposerDeps;
  /**
   * The highest ballots that this node has used or that owners have reported: per slot, and for all
   * slots. The local acceptor knows them only for slots that this node owns.
   */
  readonly #knownBallots = new Float64Array(slotCount);
  #floor = 0;
  /**
   * The highest ballot that has preempted this node on any slot. A node that has missed one election has
   * probably missed many, so all its new ballots exceed this one.
   */
  #highestRival = 0;
  readonly #startedAtMs: number;
  /** The running recovery, which this node's elections must not preempt. */
  #recovery: { readonly slots: Set<number>; readonly done: Deferred<void> } | undefined;

  constructor(deps: ProposerDeps) {
    this.#deps = deps;
    this.#startedAtMs = deps.system.clock.monotonicMs();
  }

  /** The highest ballot known for the slot. */
  highestBallot(slot: number): number {
    const known = this.#knownBallots[slot] ?? 0;
    return Math.max(this.#deps.acceptor.core.promised(slot), this.#floor, known);
  }

  votersOf(slots: readonly number[]): OwnerSets {
    const first = this.#deps.votersOf(slots[0] ?? 0);
    for (let at = 1; at < slots.length; at += 1)
      if (this.#deps.votersOf(slots[at] as number) !== first)
        return [...new Set(slots.flatMap(this.#deps.votersOf))];
    return first;
  }

  /**
   * Wins the slots. Every proposal that was chosen for them has then been applied by one of the
   * voters before it voted. All methods reject with a RoundFailure.
   */
  async elect(request: ElectionRequest): Promise<Election> {
    const { clock } = this.#deps.system;
    const sinceMs = clock.monotonicMs() - request.lookBackMs;
    let won: Claim | undefined;
    for (let pass = 0; pass < maxPasses; pass += 1) {
      while (request.slots.some((slot) => this.#recovery?.slots.has(slot)))
        await this.#recovery?.done;
      const claim = won ?? this.#newClaim(request.slots);
      const lookBackMs = clock.monotonicMs() - sinceMs;
      const { votes, open, isMixed } = await this.#prepare(claim, won !== undefined, {
        ...request,
        lookBackMs,
      });
      if (open.length === 0 && (won !== undefined || !isMixed)) return { claim, votes };
      for (const { proposal } of open) this.#requireQuorum(proposal.slots);
      await this.complete(open);
      won = open.every(({ isChosen }) => isChosen) ? claim : undefined;
    }
    throw new RoundFailure(false);
  }

  /** Resolves if no other node had won any of the slots when this was called. */
  confirm(claim: Claim): Deferred<void> {
    const { nearest, system } = this.#deps;
    const sets = this.votersOf(claim.slots);
    const round = new Round(system.timers, { sets });
    const asked: number[] = [];
    const ask = (member: number): void => {
      asked.push(member);
      this.#call(member, { op: 'confirm', claim }).listen((result) => {
        round.add(member, result);
        if (result.status !== 'ok') askAll();
      }, noop);
    };
    const askAll = (): void => {
      for (const member of round.members) if (!asked.includes(member)) ask(member);
    };
    while (asked.length < round.members.length && !isQuorum(sets, (one) => asked.includes(one))) {
      const member = nearest(round.members, asked);
      if (member === undefined) askAll();
      else ask(member);
    }
    const hedge = system.timers.after(hedgeMs, askAll);
    const cancel = (): void => hedge.cancel();
    round.quorum.listen(cancel, cancel);
    return round.quorum;
  }

  /**
   * Resolves once this node and a majority have applied the proposal. Unless `w` is 0, it also waits for
   * that many owners, and resolves with false if they fail. After a rejection, the proposal may still be
   * chosen. `onMissed` is called for owners that lack a chosen proposal. `mayDelay` allows a lazy copy.
   */
  propose(
    proposal: Proposal,
    w: number,
    onMissed: (member: number) => void,
    mayDelay = false,
  ): Deferred<boolean> {
    return this.#senderOf(proposal, onMissed).propose(w, mayDelay);
  }

  /** Finishes proposals whose proposer may have failed (rule: proposal recovery). */
  async complete(open: readonly ReportedProposal[]): Promise<void> {
    await Promise.all(
      open.filter(({ isChosen }) => isChosen).map(({ proposal }) => this.#spread(proposal)),
    );
    const slots = open.flatMap(({ isChosen, proposal }) => (isChosen ? [] : proposal.slots));
    if (slots.length === 0) return;
    // The running recovery probably covers the same proposals. If not, the caller finds them again.
    if (this.#recovery !== undefined) return this.#recovery.done;
    const recovery = { slots: new Set(slots), done: new Deferred<void>() };
    this.#recovery = recovery;
    try {
      await this.#recover(recovery.slots);
    } finally {
      this.#recovery = undefined;
      recovery.done.resolve();
    }
  }

  /**
   * Runs an election on all slots of the open proposals, and proposes them again under the new
   * ballots. They are accepted together, because accepting one would supersede the others.
   */
  async #recover(slots: Set<number>): Promise<void> {
    const newId = (): number => this.#deps.system.random.u48();
    this.#requireQuorum([...slots]);
    const claim = this.#newClaim([...slots]);
    const { open } = await this.#prepare(claim, false, noLookUps);
    for (const { proposal } of open) for (const slot of proposal.slots) slots.add(slot);
    if (slots.size > claim.slots.length) return this.#recover(slots);
    if (!this.#deps.canRecoverSeparately())
      return this.propose(mergeProposals(newId(), claim, open), 0, noop).then(noop);
    const proposals = renewProposals(claim, open, newId);
    const sets = this.votersOf(claim.slots);
    await this.#broadcast({ op: 'recover', claim, proposals }, { sets }).quorum;
    await Promise.all(proposals.map((proposal) => this.#spread(proposal)));
  }

  #spread(proposal: Proposal): Deferred<boolean> {
    return this.#senderOf(proposal, noop).spread(this.#deps.layout());
  }

  #senderOf(proposal: Proposal, onMissed: (member: number) => void): ProposalSender {
    const listener = { onMissed, onDeclined: this.#observeBallots };
    return new ProposalSender(this.#deps, proposal, this.votersOf(proposal.slots), listener);
  }

  #requireQuorum(slots: readonly number[]): void {
    if (!this.#deps.hasQuorum(slots)) throw new RoundFailure(false, slots);
  }

  #newClaim(slots: readonly number[]): Claim {
    const ballots: number[] = [];
    for (const slot of slots) {
      const ballot = Math.max(this.highestBallot(slot), this.#highestRival) + 1;
      this.#knownBallots[slot] = ballot;
      ballots.push(ballot);
    }
    return { layout: this.#deps.layout(), slots, ballots };
  }

  async #prepare(
    claim: Claim,
    isRepeated: boolean,
    { retriedSlots, lookUps, lookBackMs }: Omit<ElectionRequest, 'slots'>,
  ) {
    const { self, system, votersOf } = this.#deps;
    const sets = this.votersOf(claim.slots);
    const required = sets.some((owners) => owners.includes(self)) ? self : undefined;
    const round = this.#broadcast(
      { op: 'prepare', claim, isRepeated, retriedSlots, lookUps, lookBackMs },
      { sets, required },
    );
    await round.quorum;
    const first = [...votesIn(round).values()];
    // Wait for more votes if a voter may have lost records or receipts.
    if (first.some(({ mayHaveLost }) => mayHaveLost)) await round.complete;
    else if (
      this.#haveAllRestarted(first) ||
      (lookUps.length > 0 && first.some(({ memoryMs }) => memoryMs < lookBackMs + extraVotesMs))
    )
      await waitAtMost(system.timers, extraVotesMs, Promise.resolve(round.complete));
    const votes = votesIn(round);
    const owns = (member: number, slot: number): boolean =>
      votersOf(slot).some((owners) => owners.includes(member));
    if (claim.layout !== this.#deps.layout()) throw new RoundFailure(false);
    return { votes, ...countVotes(claim.slots, votes, owns) };
  }

  /** After a power failure, the last transaction may have survived on a single owner. */
  #haveAllRestarted(votes: readonly Vote[]): boolean {
    const { acceptor, system } = this.#deps;
    if (acceptor.core.floor === 0 || system.clock.monotonicMs() - this.#startedAtMs > recentStartMs)
      return false;
    return votes.every(({ memoryMs }) => memoryMs < recentStartMs);
  }

  #broadcast(request: ClaimRequest, options: RoundOptions): Round {
    const round = new Round(this.#deps.system.timers, options);
    for (const member of round.members)
      this.#call(member, request).listen((result) => round.add(member, result), noop);
    return round;
  }

  #call(member: number, request: ClaimRequest): Deferred<CallResult> {
    return this.#deps.call(member, request).then((result) => {
      this.#observeBallots(request.claim, result);
      return result;
    }, toCallResult);
  }

  readonly #observeBallots = ({ slots }: Claim, result: CallResult): void => {
    if (result.status !== 'preempted') return;
    this.#floor = Math.max(this.#floor, result.floor);
    for (const [at, slot] of slots.entries()) {
      const promised = result.promised[at] ?? 0;
      this.#highestRival = Math.max(this.#highestRival, promised);
      if (promised > this.highestBallot(slot)) this.#knownBallots[slot] = promised;
    }
  };
}

function votesIn({ results }: Round): ReadonlyMap<number, Vote> {
  const votes = new Map<number, Vote>();
  for (const [member, result] of results) if (result.status === 'vote') votes.set(member, result);
  return votes;
}
