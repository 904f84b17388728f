/** Answers the requests of ordered commit, from other nodes and from this node's own proposer. */

import type { MaybePromise } from '../../base/maybe-promise.ts';
import { andThen, awaitAll, Deferred, noop, toDeferred } from '../../base/maybe-promise.ts';
import type { Clock } from '../../base/runtime/interfaces.ts';
import { TransientMap } from '../../base/transient-map.ts';
import type { SlotHashes } from '../quorum/deps.ts';
import type { AcceptorCore, Claim, Proposal } from './acceptor-core.ts';
import { isSuperseded } from './acceptor-core.ts';
import type {
  OrderedMessage,
  OrderedResponse,
  Prepare,
  ReportedProposal,
  Vote,
} from './ordered-messages.ts';
import { ok } from './ordered-messages.ts';
import type { PayloadSection } from './payload.ts';
import { decodePayload, proposalReceiptId } from './payload.ts';
import { ReceiptLog } from './receipt-log.ts';

/** The acceptor state recovered at startup. */
export interface SavedAcceptor {
  readonly core: AcceptorCore;
  readonly proposals: readonly Proposal[];
}

export interface AcceptorLog {
  /** Durably raises the ballot ceiling to at least `ballot`, so that promises survive a restart. */
  reserve(ballot: number): MaybePromise<void>;
  /** Atomically stores proposals and the accepted ranks of `changedSlots`. */
  add(proposals: readonly Proposal[], changedSlots: readonly number[]): MaybePromise<void>;
  remove(proposal: Proposal): void;
}

export interface AcceptorDeps {
  readonly clock: Pick<Clock, 'monotonicMs'>;
  readonly log: AcceptorLog;
  readonly trees: Pick<SlotHashes, 'complete' | 'slot'>;
  layout(): number;
  mayHaveLost(): boolean;
  /** Stores the records. `executor` is the node that has them already, if that is known. */
  apply(section: PayloadSection, executor: number | undefined): MaybePromise<unknown>;
  /** Delays reads of the slots until `shown` resolves. */
  hide(slots: readonly number[], shown: Deferred<void>): void;
}

export interface HeldProposal extends ReportedProposal {
  readonly sinceMs: number;
  /** Undefined if the proposal was restored from disk. */
  readonly sender: number | undefined;
  readonly shown: Deferred<void> | undefined;
  isChosen: boolean;
  applied: Deferred<OrderedResponse> | undefined;
}

const toOk = (): OrderedResponse => ok;

/** A message's age omits the time between its encoding and the end of that tick. */
const lookBackMarginMs = 2000;

export class Acceptor {
  readonly core: AcceptorCore;
  readonly held: TransientMap<number, HeldProposal> = new TransientMap();
  readonly #deps: AcceptorDeps;
  readonly #receipts: ReceiptLog;
  readonly #startedAtMs: number;
  readonly #retriedAtMs = new Map<number, number>();

  constructor(deps: AcceptorDeps, { core, proposals }: SavedAcceptor) {
    this.#deps = deps;
    this.core = core;
    this.#startedAtMs = deps.clock.monotonicMs();
    this.#receipts = new ReceiptLog(this.#startedAtMs);
    for (const proposal of proposals) this.#hold(proposal, undefined);
    this.#dropSuperseded();
  }

  /** True if this node has accepted a proposal whose records it has not stored yet. */
  get hasUnappliedProposals(): boolean {
    return this.held.values().some(({ applied }) => applied?.pending !== false);
  }

  /** `ageMs` is an upper bound on the time since the message was sent. */
  handle(
    { settled, request }: OrderedMessage,
    from: number,
    ageMs: number,
  ): MaybePromise<OrderedResponse> {
    for (let at = 0; at < settled.length; at += 1) this.settle(settled[at] as number);
    if (request.op === 'settle') return ok;
    const { layout } = request.op === 'learn' ? request : claimOf(request);
    if (layout !== this.#deps.layout()) return { status: 'other-layout' };
    switch (request.op) {
      case 'prepare':
        return this.#prepare(request, ageMs);
      case 'confirm':
        return this.core.allows(request.claim) ? ok : this.#preempted(request.claim);
      case 'accept':
        return this.#accept(request.proposal, request.isDecisive, from);
      case 'recover':
        return this.core.allows(request.claim)
          ? andThen(this.#log(request.claim, request.proposals, from), toOk)
          : this.#preempted(request.claim);
      default:
        return this.#learn(request.id, request.proposal);
    }
  }

  /** Votes report a settled proposal until this node has its records and receipts. */
  settle(id: number): void {
    const held = this.held.get(id);
    if (held?.applied?.pending === false) this.drop(held);
    else if (held !== undefined) this.#applyHeld(held).listen(() => this.drop(held), noop);
  }

  drop({ proposal, shown }: HeldProposal): void {
    if (!this.held.delete(proposal.id)) return;
    this.#deps.log.remove(proposal);
    shown?.resolve();
  }

  #prepare(request: Prepare, ageMs: number): MaybePromise<OrderedResponse> {
    const { claim, isRepeated, retriedSlots, lookBackMs } = request;
    if (!this.core.promise(claim, isRepeated)) return this.#preempted(claim);
    const nowMs = this.#deps.clock.monotonicMs();
    for (const slot of retriedSlots) this.#retriedAtMs.set(slot, nowMs);
    const reserved = this.#deps.log.reserve(claim.ballots.reduce((a, b) => Math.max(a, b), 0));
    return andThen(reserved, () =>
      this.#vote(request, nowMs - ageMs - lookBackMs - lookBackMarginMs),
    );
  }

  #vote({ claim, lookUps }: Prepare, sinceMs: number): Vote {
    const { clock, trees } = this.#deps;
    const nowMs = clock.monotonicMs();
    const slots = new Set(claim.slots);
    return {
      status: 'vote',
      hasHashes: trees.complete,
      mayHaveLost: this.#deps.mayHaveLost(),
      memoryMs: nowMs - this.#receipts.completeSinceMs,
      slots: claim.slots.map((slot) => {
        const { layout, ballot } = this.core.accepted(slot);
        const { low, high } = trees.slot(slot);
        return {
          layout,
          ballot,
          low,
          high,
          quietMs: nowMs - (this.#retriedAtMs.get(slot) ?? this.#startedAtMs),
        };
      }),
      proposals: this.held
        .values()
        .filter(({ proposal }) => proposal.slots.some((slot) => slots.has(slot))),
      receipts: this.#receipts.find(lookUps, sinceMs),
    };
  }

  #accept(proposal: Proposal, isDecisive: boolean, from: number): MaybePromise<OrderedResponse> {
    if (!this.core.allows(proposal)) return this.#preempted(proposal);
    const logged = this.#log(proposal, [proposal], from);
    if (!isDecisive) return andThen(logged, toOk);
    const held = this.held.get(proposal.id) as HeldProposal;
    // The log is written in order, so the records cannot be stored without the proposal. Until it
    // is stored, a crash would undo the acceptance, so votes must not call it chosen.
    const applied = this.#applyHeld(held);
    return andThen(logged, () => {
      held.isChosen = true;
      return applied;
    });
  }

  #log(claim: Claim, proposals: readonly Proposal[], from: number): MaybePromise<void> {
    const changedSlots = this.core.accept(claim);
    const logged = this.#deps.log.add(proposals, changedSlots);
    for (const proposal of proposals) if (!this.held.has(proposal.id)) this.#hold(proposal, from);
    if (changedSlots.length > 0) this.#dropSuperseded();
    return logged;
  }

  #learn(id: number, proposal: Proposal | undefined): MaybePromise<OrderedResponse> {
    const held = this.held.get(id);
    if (held === undefined)
      return proposal ? this.#apply(proposal, undefined) : { status: 'unknown-proposal' };
    held.isChosen = true;
    return this.#applyHeld(held);
  }

  #hold(proposal: Proposal, sender: number | undefined): void {
    const shown = proposal.hiddenSlots.length > 0 ? new Deferred<void>() : undefined;
    if (shown !== undefined) this.#deps.hide(proposal.hiddenSlots, shown);
    const sinceMs = this.#deps.clock.monotonicMs();
    const held = { proposal, sinceMs, sender, shown, isChosen: false, applied: undefined };
    this.held.set(proposal.id, held);
  }

  #dropSuperseded(): void {
    for (const held of this.held.values())
      if (isSuperseded(held.proposal, this.core.accepted)) this.drop(held);
  }

  #applyHeld(held: HeldProposal): Deferred<OrderedResponse> {
    if (held.applied !== undefined) return held.applied;
    const applied = this.#apply(held.proposal, held.sender);
    held.applied = applied;
    applied.listen(
      () => held.shown?.resolve(),
      () => {
        held.applied = undefined;
      },
    );
    return applied;
  }

  #apply({ id, payload }: Proposal, sender: number | undefined): Deferred<OrderedResponse> {
    const sections = decodePayload(payload);
    const first = sections[0];
    if (sender !== undefined && first?.id === id) return this.#applySection(first, sender);
    // Records can be merged twice, but a pop must not be tracked again after its delivery.
    return awaitAll(sections, (section) => {
      const receipt = this.#receipts.find([proposalReceiptId(section.id)], 0);
      return receipt.length === 0 && this.#applySection(section, undefined);
    }).then(toOk);
  }

  #applySection(section: PayloadSection, executor: number | undefined): Deferred<OrderedResponse> {
    return toDeferred(() => this.#deps.apply(section, executor)).then(() => {
      this.#receipts.add(section.receipts, this.#deps.clock.monotonicMs());
      return ok;
    });
  }

  #preempted({ slots }: Claim): OrderedResponse {
    const { core } = this;
    return {
      status: 'preempted',
      floor: core.floor,
      promised: slots.map((slot) => core.promised(slot)),
    };
  }
}

export function claimOf(
  request: { readonly claim: Claim } | { readonly proposal: Proposal },
): Claim {
  return 'claim' in request ? request.claim : request.proposal;
}
