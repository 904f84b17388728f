/**
 * The proposing side of ordered commit: Paxos for each slot, in which the winner of an election
 * keeps its ballot until another node takes the slot (docs/internals/ordered-commit.md).
 */

import type { MaybePromise } from '../../base/maybe-promise.ts';
import { Deferred, noop } from '../../base/maybe-promise.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import { waitAtMost } from '../../base/runtime/interfaces.ts';
import { slotCount } from '../../model/ring/slots.ts';
import type { Acceptor } from './acceptor.ts';
import { claimOf } from './acceptor.ts';
import type { Claim, Proposal } from './acceptor-core.ts';
import type { OwnerSets } from './election-core.ts';
import { countVotes, isQuorum, mergeProposals, renewProposals } from './election-core.ts';
import type { OrderedRequest, Prepare, ReportedProposal, Vote } from './ordered-messages.ts';
import type { CallResult, RoundOptions } from './round.ts';
import { Round, RoundFailure } from './round.ts';

export interface ProposerDeps {
  readonly self: number;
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
  /** Calls a member, which may be this node. Never rejects. */
  call(member: number, request: OrderedRequest): Deferred<CallResult>;
  /** Tells a member that a majority has applied the proposal. It may be delayed or lost. */
  settle(member: number, id: number): void;
}

export type ElectionRequest = Pick<Prepare, 'retriedSlots' | 'lookUps' | 'lookBackMs'> &
  Pick<Claim, 'slots'>;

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
    if (slots.length === 1 || slots.every((slot) => this.#deps.votersOf(slot) === first))
      return first;
    return [...new Set(slots.flatMap((slot) => this.#deps.votersOf(slot)))];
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
   * chosen. `onMissed` is called for owners that lack a chosen proposal.
   */
  propose(proposal: Proposal, w: number, onMissed: (member: number) => void): Deferred<boolean> {
    const { self } = this.#deps;
    const sets = this.votersOf(proposal.slots);
    const [owners = []] = sets;
    const isDecisive = sets.length === 1 && owners.length <= 3 && owners.includes(self);
    const request = { op: 'accept', proposal, isDecisive } as const;
    const accepted = new Round(this.#deps.system.timers, { sets });
    const calls = new Map<number, Deferred<CallResult>>();
    const send = (member: number): void => {
      const call = this.#call(
        member,
        member === self ? { op: 'accept', proposal, isDecisive: false } : request,
      );
      calls.set(member, call);
      call.listen((result) => accepted.add(member, result), noop);
    };
    if (isDecisive) {
      // Any other owner completes the majority, provided that this node has logged the proposal.
      send(self);
      calls.get(self)?.listen(({ status }) => {
        if (status !== 'ok') accepted.quorum.reject(new RoundFailure(status === 'refused'));
        else for (const member of owners) if (member !== self) send(member);
      }, noop);
    } else for (const member of accepted.members) send(member);
    const learnAfter = (member: number, { status }: CallResult): MaybePromise<CallResult> => {
      if (status === 'silent' || status === 'refused') return { status };
      if (status === 'ok' && isDecisive && member !== self) return { status };
      const body = status === 'ok' && member !== self ? undefined : proposal;
      return this.#call(member, {
        op: 'learn',
        layout: proposal.layout,
        id: proposal.id,
        proposal: body,
      });
    };
    const learn = (member: number): Deferred<CallResult> =>
      (calls.get(member) as Deferred<CallResult>).then((result) => learnAfter(member, result));
    const required = accepted.members.includes(self) ? self : undefined;
    return accepted.quorum.then(() =>
      this.#applyOnQuorum(proposal, { sets, w, required }, learn, onMissed),
    );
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

  /**
   * Applies a chosen proposal on a majority. No ballot is needed, because its outcome is decided.
   */
  #spread(proposal: Proposal): Deferred<boolean> {
    const request = {
      op: 'learn',
      layout: this.#deps.layout(),
      id: proposal.id,
      proposal,
    } as const;
    const sets = this.votersOf(proposal.slots);
    return this.#applyOnQuorum(proposal, { sets }, (member) => this.#call(member, request), noop);
  }

  #applyOnQuorum(
    { id }: Proposal,
    { sets, w, required }: RoundOptions,
    learn: (member: number) => Deferred<CallResult>,
    onMissed: (member: number) => void,
  ): Deferred<boolean> {
    const { timers } = this.#deps.system;
    const applied = new Round(timers, { sets, required });
    const copied = w ? new Round(timers, { sets, w }) : undefined;
    for (const member of applied.members) {
      learn(member).listen((result) => {
        if (result.status !== 'ok' && result.status !== 'unknown-proposal') onMissed(member);
        applied.add(member, result);
        copied?.add(member, result);
      }, noop);
    }
    return applied.quorum.then(() => {
      for (const member of applied.members) this.#deps.settle(member, id);
      return (
        copied?.quorum.then(
          () => true,
          () => false,
        ) ?? true
      );
    });
  }

  #requireQuorum(slots: readonly number[]): void {
    if (!this.#deps.hasQuorum(slots)) throw new RoundFailure(false, slots);
  }

  #newClaim(slots: readonly number[]): Claim {
    const ballots = slots.map((slot) => this.highestBallot(slot) + 1);
    for (const [at, slot] of slots.entries()) this.#knownBallots[slot] = ballots[at] ?? 0;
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

  #broadcast(request: OrderedRequest, options: RoundOptions): Round {
    const round = new Round(this.#deps.system.timers, options);
    for (const member of round.members)
      this.#call(member, request).listen((result) => round.add(member, result), noop);
    return round;
  }

  #call(member: number, request: OrderedRequest): Deferred<CallResult> {
    return this.#deps.call(member, request).then((result) => {
      if (result.status !== 'preempted' || request.op === 'learn' || request.op === 'settle')
        return result;
      this.#floor = Math.max(this.#floor, result.floor);
      for (const [at, slot] of claimOf(request).slots.entries()) {
        const promised = result.promised[at] ?? 0;
        if (promised > this.highestBallot(slot)) this.#knownBallots[slot] = promised;
      }
      return result;
    });
  }
}

function votesIn({ results }: Round): ReadonlyMap<number, Vote> {
  const votes = new Map<number, Vote>();
  for (const [member, result] of results) if (result.status === 'vote') votes.set(member, result);
  return votes;
}
