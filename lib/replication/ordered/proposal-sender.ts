/**
 * Replicates one proposal to its owners. It is chosen once a majority has accepted it, and settled once a
 * majority has applied it.
 *
 * With up to three owners, one message can do both. That takes three log appends in a row: the proposer
 * accepts, a follower accepts and applies, and the proposer applies. Separate messages take a second round
 * trip, but only two appends, because all owners take each step at the same time.
 */

import { Deferred, type Listener } from '../../base/maybe-promise.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import type { SpareCopies } from '../quorum/spare-copies.ts';
import type { Claim, Proposal } from './acceptor-core.ts';
import { isQuorum, type OwnerSets } from './election-core.ts';
import type { OrderedRequest } from './ordered-messages.ts';
import { type CallResult, contestedMs, membersOf, roundFailure, toCallResult } from './round.ts';

export interface SenderDeps {
  readonly self: number;
  readonly system: Pick<System, 'clock' | 'timers'>;
  /** True if a local log sync takes longer than a round trip to the nearest peer among `members`. */
  isSyncSlow(members: readonly number[]): boolean;
  readonly spareCopies: Pick<SpareCopies, 'choosePromptOwner' | 'expediteOwn'>;
  /** Calls a member, which may be this node. */
  call(member: number, request: OrderedRequest, isLazy?: boolean): Deferred<CallResult>;
  /** Tells a member that a majority has applied the proposal. The notice may be delayed or lost. */
  settle(member: number, id: number): void;
}

export interface SenderListener {
  /** Called when an `accept` request is rejected or fails. */
  onDeclined(claim: Claim, result: CallResult): void;
  /** Called for each owner that lacks the chosen proposal. */
  onMissed(member: number): void;
}

/** An owner's state, in ascending order. An owner that declined can still apply a chosen proposal. */
const progress = { failed: 0, declined: 1, asked: 2, accepted: 3, applied: 4 } as const;

/** The prompt follower counts as slow if the other one overtakes it after this long. */
const slowPromptMs = 5;

export class ProposalSender {
  /** See `Proposer.propose`. */
  readonly outcome: Deferred<boolean> = new Deferred<boolean>();
  readonly #deps: SenderDeps;
  readonly #proposal: Proposal;
  readonly #sets: OwnerSets;
  readonly #members: readonly number[];
  readonly #listener: SenderListener;
  /** By member number. */
  readonly #progress: number[] = [];
  readonly #failures: CallResult[] = [];
  #phase: 'proposed' | 'chosen' | 'settled' | 'lost' = 'proposed';
  #layout: number;
  #w = 0;
  #awaitsSelf = false;
  /** True if this node and any one follower form a majority, so followers apply on accepting. */
  #isDecisive = false;
  /** The follower that is expected to complete the majority. The other one is called lazily. */
  #prompt: number | undefined;
  #promptedAtMs = 0;

  constructor(deps: SenderDeps, proposal: Proposal, sets: OwnerSets, listener: SenderListener) {
    this.#deps = deps;
    this.#proposal = proposal;
    this.#sets = sets;
    this.#members = membersOf(sets);
    this.#listener = listener;
    this.#layout = proposal.layout;
  }

  propose(w: number, mayDelay: boolean): Deferred<boolean> {
    const { self } = this.#deps;
    const members = this.#members;
    this.#w = w;
    this.#awaitsSelf = members.includes(self);
    const needsOneFollower = this.#awaitsSelf && this.#sets.length === 1 && members.length <= 3;
    this.#isDecisive = needsOneFollower && !this.#deps.isSyncSlow(members);
    if (this.#isDecisive && mayDelay && w === 0)
      this.#prompt = this.#deps.spareCopies.choosePromptOwner(members);
    for (let at = 0; at < members.length; at += 1)
      this.#progress[members[at] as number] = progress.asked;
    const request = { op: 'accept', isDecisive: false, proposal: this.#proposal } as const;
    if (this.#isDecisive) this.#send(self, request);
    else for (const member of members) this.#send(member, request);
    return this.outcome;
  }

  /** Applies a proposal that is known to be chosen, which needs no ballot. */
  spread(layout: number): Deferred<boolean> {
    this.#layout = layout;
    for (const member of this.#members) this.#progress[member] = progress.declined;
    this.#onChosen();
    return this.outcome;
  }

  onAcceptResult(member: number, result: CallResult): void {
    const isSelf = member === this.#deps.self;
    if (!isSelf && this.#phase === 'proposed' && this.#hasPromptFailed(member, result))
      this.#deps.spareCopies.expediteOwn();
    if (result.status !== 'ok') this.#onDeclined(member, result);
    else {
      this.#progress[member] = this.#isDecisive && !isSelf ? progress.applied : progress.accepted;
      if (this.#isDecisive && isSelf) this.#sendDecisive();
    }
    if (this.#phase === 'proposed') {
      if (this.#isQuorum(progress.accepted, 0)) this.#onChosen();
    } else if (this.#phase !== 'lost') {
      this.#sendLearn(member);
      this.#advance();
    }
  }

  onLearnResult(member: number, result: CallResult): void {
    const { status } = result;
    this.#progress[member] = status === 'ok' ? progress.applied : progress.failed;
    if (status !== 'ok') this.#failures.push(result);
    if (status !== 'ok' && status !== 'unknown-proposal') this.#listener.onMissed(member);
    this.#advance();
  }

  /** A lazy copy that has found a frame at once may be answered first without anybody being slow. */
  #hasPromptFailed(member: number, { status }: CallResult): boolean {
    if (this.#prompt === undefined) return false;
    if (status !== 'ok') return true;
    const { clock } = this.#deps.system;
    return member !== this.#prompt && clock.monotonicMs() - this.#promptedAtMs > slowPromptMs;
  }

  #sendDecisive(): void {
    const members = this.#members;
    const request = { op: 'accept', isDecisive: true, proposal: this.#proposal } as const;
    const prompt = this.#prompt;
    if (prompt !== undefined) this.#promptedAtMs = this.#deps.system.clock.monotonicMs();
    for (let at = 0; at < members.length; at += 1) {
      const member = members[at] as number;
      if (member !== this.#deps.self)
        this.#send(member, request, prompt !== undefined && member !== prompt);
    }
  }

  #onDeclined(member: number, result: CallResult): void {
    const { self, system } = this.#deps;
    const hasFailed = result.status === 'silent' || result.status === 'refused';
    this.#progress[member] = hasFailed ? progress.failed : progress.declined;
    this.#failures.push(result);
    this.#listener.onDeclined(this.#proposal, result);
    if ((this.#isDecisive && member === self) || !this.#isQuorum(progress.asked, 0)) this.#lose();
    else if (result.status === 'preempted') system.timers.after(contestedMs, () => this.#lose());
  }

  #lose(): void {
    if (this.#phase !== 'proposed') return;
    this.#phase = 'lost';
    this.outcome.reject(roundFailure(this.#failures));
  }

  #onChosen(): void {
    const members = this.#members;
    this.#phase = 'chosen';
    for (let at = 0; at < members.length; at += 1) this.#sendLearn(members[at] as number);
    this.#advance();
  }

  /** Sends `learn` to an owner that has answered `accept` but has not applied the proposal. */
  #sendLearn(member: number): void {
    const reached = this.#progress[member];
    if (reached === progress.failed) this.#listener.onMissed(member);
    if (reached !== progress.accepted && reached !== progress.declined) return;
    const isHeld = reached === progress.accepted && member !== this.#deps.self;
    const proposal = isHeld ? undefined : this.#proposal;
    this.#send(member, { op: 'learn', layout: this.#layout, id: this.#proposal.id, proposal });
  }

  #advance(): void {
    const members = this.#members;
    if (!this.outcome.pending) return;
    if (this.#phase === 'chosen') {
      const own = this.#awaitsSelf ? this.#progress[this.#deps.self] : progress.applied;
      if (own === progress.failed || !this.#isQuorum(progress.declined, 0))
        this.outcome.reject(roundFailure(this.#failures));
      if (own !== progress.applied || !this.#isQuorum(progress.applied, 0)) return;
      this.#phase = 'settled';
      for (let at = 0; at < members.length; at += 1)
        this.#deps.settle(members[at] as number, this.#proposal.id);
    }
    if (this.#isQuorum(progress.applied, this.#w)) this.outcome.resolve(true);
    else if (!this.#isQuorum(progress.declined, this.#w)) this.outcome.resolve(false);
  }

  #isQuorum(atLeast: number, w: number): boolean {
    return isQuorum(this.#sets, (member) => (this.#progress[member] as number) >= atLeast, w);
  }

  #send(member: number, request: OrderedRequest, isLazy = false): void {
    this.#deps
      .call(member, request, isLazy)
      .addListener(new OwnerCall(this, member, request.op === 'learn'));
  }
}

class OwnerCall implements Listener<CallResult> {
  readonly #sender: ProposalSender;
  readonly #member: number;
  readonly #isLearn: boolean;

  constructor(sender: ProposalSender, member: number, isLearn: boolean) {
    this.#sender = sender;
    this.#member = member;
    this.#isLearn = isLearn;
  }

  onValue(result: CallResult): void {
    if (this.#isLearn) this.#sender.onLearnResult(this.#member, result);
    else this.#sender.onAcceptResult(this.#member, result);
  }

  onError(error: unknown): void {
    this.onValue(toCallResult(error));
  }
}
