/**
 * The claim stage of ordered commit. It makes sure that this node holds the ballots of a batch's
 * slots, and answers the requests that an earlier attempt has committed (rule: receipts).
 */

import { NotCoordinator, RedisError } from '../../../base/errors.ts';
import { runWithCallbacks } from '../../../base/maybe-promise.ts';
import type { System } from '../../../base/runtime/interfaces.ts';
import { majorityOf } from '../../../cluster/membership/paxos.ts';
import type { Store } from '../../../storage/engine/store.ts';
import { distinctSlots } from '../../../storage/records/record-key.ts';
import type { OperationCounts } from '../../operations/operation-counts.ts';
import type { RequestId, RequestIdentity } from '../../operations/request-identity.ts';
import { CommittedEarlier, requestIdText } from '../../operations/request-identity.ts';
import type { Claim } from '../../ordered/acceptor-core.ts';
import type { Consensus } from '../../ordered/consensus.ts';
import type { OwnerSets } from '../../ordered/election-core.ts';
import { isQuorum } from '../../ordered/election-core.ts';
import { proposalReceiptId } from '../../ordered/payload.ts';
import type { Election, ElectionRequest } from '../../ordered/proposer.ts';
import { noLookUps } from '../../ordered/proposer.ts';
import type { Receipt } from '../../ordered/receipt-log.ts';
import { decodeReceipts } from '../../ordered/receipt-log.ts';
import { RoundFailure } from '../../ordered/round.ts';
import type { OperationSettings } from '../../quorum/deps.ts';
import { tooFewReplicasError, uncertainWriteError } from '../../quorum/quorum-errors.ts';
import type { RegionHooks } from '../../quorum/region-hooks.ts';
import { hasRemoteKeys } from '../../quorum/routes.ts';
import type { Batch } from '../requests/batch.ts';
import { mayGoUnfenced, needsDirectCommit, needsNoFence } from '../requests/ordering.ts';
import { mayBeSloppy } from '../requests/sloppy-quorum.ts';
import { storageRefusal } from '../requests/storage-refusal.ts';
import type { Doubt, WriteRequest } from '../requests/write-request.ts';
import { IdleSlots, type IdleSlotsDeps } from './idle-slots.ts';
import type { ClaimLocks, OrderedState } from './ordered-state.ts';

export interface ClaimerDeps extends IdleSlotsDeps {
  readonly consensus: Consensus;
  readonly counts: OperationCounts;
  readonly regions: RegionHooks | undefined;
  readonly settings: () => OperationSettings;
  readonly store: Pick<Store, 'rejection'>;
  readonly system: System;
}

/**
 * A first attempt of at most this age runs even if the voters have no receipts that old. It cannot
 * have been abandoned, retried and then forgotten in a restart so quickly.
 */
const youngMs = 500;
const maxBackoffMs = 40;
/** A batch that needs more undeclared slots locks them all at once, and runs again. */
const maxAddedSlots = 100;
/** A majority that has answered within this time is assumed to answer the next proposal too. */
const recentAnswerMs = 10;
const blockedMessage =
  'CLUSTERDOWN an earlier transaction on this slot waits for unreachable nodes; nothing was written';

interface Candidate {
  readonly state: OrderedState;
  /** The requests whose receipts are looked up. */
  doubtful: readonly WriteRequest[];
  failures: number;
}

export class Claimer implements ClaimLocks {
  readonly #deps: ClaimerDeps;
  readonly #idleSlots: IdleSlots;
  readonly #onClaimed: (batch: Batch) => void;
  /**
   * Batches that await an election, grouped by owners so that each group needs one prepare round.
   */
  readonly #candidates = new Map<OwnerSets, Candidate[]>();

  constructor(deps: ClaimerDeps, onClaimed: (batch: Batch) => void) {
    this.#deps = deps;
    this.#idleSlots = new IdleSlots(deps);
    this.#onClaimed = onClaimed;
  }

  /** Leases from different grantors can overlap, so a local lock keeps batches from sharing a ballot. */
  claim(state: OrderedState): void {
    state.batch.claim = state;
    this.#deps.claimed.acquire(state);
  }

  unlock(state: OrderedState): void {
    this.#deps.claimed.release(state);
    if (state.addedSlots.length > 0) this.#deps.locks.release({ lockIds: state.addedSlots });
  }

  /** Locks and claims an unlocked slot, provided that this node holds its ballot. */
  addHeldSlot(state: OrderedState, slot: number): boolean {
    const { claimed, consensus, holdings, locks } = this.#deps;
    const ballot = holdings.ballotOf(slot);
    if (ballot === 0 || claimed.holderOf(slot) || !consensus.hasMajority(slot)) return false;
    if (state.addedSlots.length === maxAddedSlots) return false;
    void claimed.lock([slot]);
    void locks.lock([slot]);
    state.addedSlots = [...state.addedSlots, slot];
    state.slots = [...state.slots, slot];
    state.ballots = [...state.ballots, ballot];
    return true;
  }

  onLocked(state: OrderedState): void {
    const { consensus, holdings, ring } = this.#deps;
    const { batch, slots } = state;
    state.layout = ring.version;
    state.ballots = this.#heldBallots(batch, slots);
    if (state.ballots.includes(0) || batch.requests.some(this.#isDoubtful))
      this.#enqueue({ state, doubtful: [], failures: 0 });
    else if (!this.#mustConfirmFirst(state)) this.#onClaimed(batch);
    else
      consensus.proposer.confirm(state).listen(
        () => this.#onClaimed(batch),
        () => {
          holdings.release(slots);
          this.#enqueue({ state, doubtful: [], failures: 0 });
        },
      );
  }

  /** Adds the batch's new slots to its claim. Resolves with false on contention. */
  async extend(state: OrderedState): Promise<boolean> {
    const { claimed } = this.#deps;
    const { batch } = state;
    const held = new Set(state.slots);
    const slots = distinctSlots(batch.recordKeys).filter((slot) => !held.has(slot));
    if (!claimed.areFree(slots)) return false;
    void claimed.lock(slots);
    const ballots = this.#heldBallots(batch, slots);
    const missing = slots.filter((_, at) => ballots[at] === 0);
    const won =
      missing.length === 0 ? undefined : await this.#win({ ...noLookUps, slots: missing });
    // The batch may have timed out during the election.
    if (
      won instanceof RoundFailure ||
      state.isReleased ||
      (won?.claim.layout ?? state.layout) !== state.layout
    ) {
      claimed.release({ lockIds: slots });
      return false;
    }
    const ballotOf = won && ballotsBySlot(won.claim);
    state.slots = [...held, ...slots];
    state.ballots = [
      ...state.ballots,
      ...slots.map((slot, at) => ballotOf?.get(slot) ?? ballots[at] ?? 0),
    ];
    return true;
  }

  /**
   * Only an owner learns of other nodes' elections. Direct commits on a grantor call for an election,
   * which shows whether they have arrived here.
   */
  #heldBallots({ lease }: Batch, slots: readonly number[]): readonly number[] {
    const { holdings, ring } = this.#deps;
    if (lease === undefined && slots.length === 1) return [holdings.ballotOf(slots[0] ?? 0)];
    return slots.map((slot) =>
      ring.isOwner(slot) && lease?.hasUnfencedWrites !== true ? holdings.ballotOf(slot) : 0,
    );
  }

  /** A write that has been proposed to failed owners can no longer go sloppy (rule: going sloppy). */
  #mustConfirmFirst({ batch, slots }: OrderedState): boolean {
    const { consensus, ring } = this.#deps;
    if (!hasRemoteKeys(ring) || !batch.requests.some(this.#mayGoSloppy)) return false;
    return !consensus.hasHeardMajority(slots, recentAnswerMs);
  }

  readonly #mayGoSloppy = (request: WriteRequest): boolean =>
    request.access === 'modify' && !request.isReadOnly && mayBeSloppy(this.#deps, request);

  /** True if another attempt of the request may have been committed. */
  readonly #isDoubtful = ({
    doubts,
    identity,
    isPending,
    isReadOnly,
    slots,
  }: WriteRequest): boolean => {
    if (!isPending || doubts !== undefined) return isPending;
    if (identity === undefined || isReadOnly) return false;
    if (identity.attempt > 0 || identity.layout < this.#deps.ring.oldest) return true;
    return identity.sentAtMs <= this.#deps.holdings.lastRetryAtMs(slots[0] ?? 0);
  };

  #enqueue(candidate: Candidate): void {
    const { consensus, ring, system } = this.#deps;
    const { batch, slots } = candidate.state;
    if (!batch.requests.some(({ isPending }) => isPending)) batch.finish();
    else if (!batch.localKeys.every(({ slot }) => ring.isOwner(slot))) {
      for (const request of batch.requests) request.fail(new NotCoordinator());
      batch.finish();
    } else if (!consensus.hasQuorum(slots) && ring.awaitsNewcomers) this.#retry(candidate);
    else if (!consensus.hasQuorum(slots)) this.#giveUp(candidate, false);
    else {
      if (this.#candidates.size === 0) system.timers.soon(this.#electAll);
      const voters = consensus.proposer.votersOf(slots);
      const others = this.#candidates.get(voters);
      if (others === undefined) this.#candidates.set(voters, [candidate]);
      else others.push(candidate);
    }
  }

  readonly #electAll = (): void => {
    const groups = [...this.#candidates.values()];
    this.#candidates.clear();
    for (const candidates of groups) void this.#elect(candidates);
  };

  async #win(request: ElectionRequest): Promise<Election | RoundFailure> {
    const { consensus, counts, holdings, ring } = this.#deps;
    const generation = holdings.generation();
    try {
      const election = await consensus.proposer.elect(request);
      counts.slotElections += request.slots.length;
      holdings.record(election, election.votes.get(ring.self), generation);
      return election;
    } catch (error) {
      if (!(error instanceof RoundFailure)) throw error;
      counts.electionsFailed += 1;
      return error;
    }
  }

  /** Adds idle slots, except for a retried request, which is urgent, or after a failed election. */
  async #winFor(candidates: readonly Candidate[]): Promise<Election | RoundFailure> {
    const { claimed } = this.#deps;
    const request = this.#electionFor(candidates);
    if (request.lookUps.length > 0 || candidates.some(({ failures }) => failures > 0))
      return this.#win(request);
    const lockIds = this.#idleSlots.choose(request.slots[0] ?? 0);
    void claimed.lock(lockIds);
    try {
      return await this.#win({ ...request, slots: [...request.slots, ...lockIds] });
    } finally {
      claimed.release({ lockIds });
    }
  }

  async #elect(candidates: readonly Candidate[]): Promise<void> {
    const election = await this.#winFor(candidates);
    if (election instanceof RoundFailure) {
      const blocked = new Set(election.blockedSlots);
      for (const candidate of candidates) {
        if (election.isRefused || this.#deps.store.rejection) this.#giveUp(candidate, true);
        else if (candidate.state.slots.some((slot) => blocked.has(slot))) this.#bypass(candidate);
        else this.#retry(candidate);
      }
      return;
    }
    const { claim, votes } = election;
    const ballots = ballotsBySlot(claim);
    const found = [...votes.values()].flatMap((vote) => decodeReceipts(vote.receipts));
    const receipts = new Map(found.map((receipt) => [requestIdText(receipt), receipt]));
    for (const candidate of candidates) {
      const { doubtful, state } = candidate;
      const { batch, slots } = state;
      // The votes may reveal retries that this node did not know of.
      if (
        claim.layout !== state.layout ||
        batch.requests.some((request) => this.#isDoubtful(request) && !doubtful.includes(request))
      ) {
        this.#enqueue(candidate);
        continue;
      }
      if (doubtful.some((request) => this.#awaitsVoter(request, receipts, election))) {
        this.#retry(candidate);
        continue;
      }
      for (const request of doubtful) this.#resolveDoubt(request, doubtful, receipts, election);
      // A replayed request may still be waiting for its last copies, and must not execute again.
      const left = batch.requests.filter(({ hasExecuted }) => !hasExecuted);
      if (left.length === 0) {
        batch.finish();
        continue;
      }
      if (left.length < batch.requests.length) batch.restart(left);
      state.ballots = Array.from(slots, (slot, at) => ballots.get(slot) ?? state.ballots[at] ?? 0);
      this.#onClaimed(batch);
    }
  }

  #electionFor(candidates: readonly Candidate[]): ElectionRequest {
    const nowMs = this.#deps.system.clock.monotonicMs();
    const slots = new Set<number>();
    const retriedSlots: number[] = [];
    const lookUps: RequestId[] = [];
    let sinceMs = nowMs;
    for (const candidate of candidates) {
      const { state } = candidate;
      candidate.doubtful = state.batch.requests.filter(this.#isDoubtful);
      state.layout = this.#deps.ring.version;
      state.ballots = this.#heldBallots(state.batch, state.slots);
      const needsAll = candidate.doubtful.length > 0 || !state.ballots.includes(0);
      for (const [at, slot] of state.slots.entries())
        if (needsAll || state.ballots[at] === 0) slots.add(slot);
      for (const request of candidate.doubtful) {
        const { doubts = [], identity } = request;
        if (identity !== undefined) lookUps.push(identity);
        if (identity?.attempt) retriedSlots.push(request.slots[0] ?? 0);
        for (const { proposalId } of doubts) lookUps.push(proposalReceiptId(proposalId));
        sinceMs = Math.min(sinceMs, doubtSinceMs(request));
      }
    }
    return { slots: [...slots], retriedSlots, lookUps, lookBackMs: nowMs - sinceMs };
  }

  /** True if only an owner that has not voted, but is not down yet, can tell the request's outcome. */
  #awaitsVoter(
    request: WriteRequest,
    receipts: ReadonlyMap<string, Receipt>,
    election: Election,
  ): boolean {
    const { ring } = this.#deps;
    const { doubts, identity, isPending, slots } = request;
    if (!isPending || (doubts === undefined && identity?.attempt === 0)) return false;
    if (identity !== undefined && receipts.has(requestIdText(identity))) return false;
    if (this.#isFromRetiredLayout(request)) return false;
    const isAwaited = (owner: number): boolean => !election.votes.has(owner) && !ring.isDown(owner);
    return (
      !this.#areReceiptsComplete(request, election) && ring.ownersOf(slots[0] ?? 0).some(isAwaited)
    );
  }

  /** Ends the request, unless it is certain that no attempt has been committed. */
  #resolveDoubt(
    request: WriteRequest,
    others: readonly WriteRequest[],
    receipts: ReadonlyMap<string, Receipt>,
    election: Election,
  ): void {
    const { doubts, identity } = request;
    if (!request.isPending || request.hasExecuted) return;
    const own = doubts?.find(({ proposalId }) =>
      receipts.has(requestIdText(proposalReceiptId(proposalId))),
    );
    const receipt = identity && receipts.get(requestIdText(identity));
    if (own !== undefined || receipt !== undefined) this.#replay(request, own, receipt);
    else if (identity && others.some((other) => isLaterAttempt(other.identity, identity)))
      request.abandon(new RedisError('UNCERTAIN the request has been sent again'));
    else if (!this.#areReceiptsComplete(request, election)) {
      // If the client's node still waits for this attempt, it has made no other, and may start over.
      if (doubts === undefined && identity?.attempt === 0) request.fail(new NotCoordinator());
      else
        request.abandon(
          new RedisError('UNCERTAIN the owners no longer know whether the write was applied'),
        );
    }
  }

  #replay(request: WriteRequest, own: Doubt | undefined, receipt: Receipt | undefined): void {
    const { counts, settings } = this.#deps;
    const { n, w } = settings().quorum(request.recordKeys[0]?.db ?? 0);
    const needed = Math.min(request.w ?? w, n);
    counts.receiptsReplayed += 1;
    // The node that executed the request may never have learned that it was committed.
    if (own === undefined) this.#deps.regions?.reportGap();
    request.retryState().isFinal = true;
    if (own !== undefined) own.complete();
    else if (needed > majorityOf(n)) request.abandon(uncertainWriteError(majorityOf(n), needed));
    else if (receipt?.kind === 'error') request.abandon(new RedisError(receipt.bytes.toString()));
    else if (receipt?.kind !== 'result')
      request.abandon(new RedisError('UNCERTAIN the request was executed, but its reply was lost'));
    else if (request.origin === 'peer') request.fail(new CommittedEarlier(receipt.bytes));
    else {
      runWithCallbacks(
        () => request.decodeResult(receipt.bytes),
        (value) => request.succeed(value),
        (error) => request.abandon(error),
      );
    }
  }

  /** True if a majority of the voters would still have the request's receipt. */
  #areReceiptsComplete(request: WriteRequest, { votes }: Election): boolean {
    const { consensus, system } = this.#deps;
    const { doubts, identity, recordKeys } = request;
    const ageMs = system.clock.monotonicMs() - doubtSinceMs(request);
    if (doubts === undefined && identity?.attempt === 0 && ageMs < youngMs) return true;
    // The retry of a plain SET may repeat it in any case.
    if (identity?.attempt === 1 && mayGoUnfenced(this.#deps, request)) return true;
    if (this.#isFromRetiredLayout(request)) return false;
    return isQuorum(
      consensus.voters.of(recordKeys[0]?.slot ?? 0),
      (member) => (votes.get(member)?.memoryMs ?? 0) > ageMs,
    );
  }

  /** True if the first attempt used a retired layout. The current owners may lack its receipt. */
  #isFromRetiredLayout({ doubts, identity }: WriteRequest): boolean {
    return ((identity ?? doubts?.[0])?.layout ?? 0) < this.#deps.ring.oldest;
  }

  /** The delay is random, because another node may be competing for the slots. */
  #retry(candidate: Candidate): void {
    const { random, timers } = this.#deps.system;
    candidate.failures += 1;
    const delayMs = random.below(Math.min(2 ** candidate.failures, maxBackoffMs));
    timers.after(delayMs, () => this.#enqueue(candidate));
  }

  /** An open proposal on the slots waits for other owners. Only sloppy requests can go on meanwhile. */
  #bypass({ state: { batch } }: Candidate): void {
    for (const request of batch.requests) {
      const isSloppy = request.access === 'overwrite' || request.policy.sloppy !== 'nowhere';
      request.fail(
        isSloppy && needsNoFence(this.#deps, request)
          ? needsDirectCommit
          : new RedisError(blockedMessage),
      );
    }
    batch.finish();
  }

  /** Without a majority, the requests are refused. */
  #giveUp({ state: { batch, slots } }: Candidate, isRefused: boolean): void {
    const { ring, store } = this.#deps;
    const reachable = Math.min(...slots.map((slot) => ring.countWritable(ring.ownersOf(slot))));
    const needed = majorityOf(ring.n);
    for (const request of batch.requests) {
      // Owners with failed disks cannot vote, but still serve reads.
      const mayRead = request.isReadOnly && (isRefused || !ring.acceptsWrites(ring.self));
      if (mayRead) request.fail(needsDirectCommit);
      else if (store.rejection)
        request.fail(storageRefusal(ring, request, slots[0] ?? 0, store.rejection));
      else request.fail(tooFewReplicasError(needed, Math.min(reachable, needed - 1)));
    }
    batch.finish();
  }
}

function ballotsBySlot({ slots, ballots }: Claim): ReadonlyMap<number, number> {
  return new Map(slots.map((slot, at) => [slot, ballots[at] ?? 0]));
}

function doubtSinceMs({ doubts, identity }: WriteRequest): number {
  return (identity ?? doubts?.[0])?.sentAtMs ?? 0;
}

function isLaterAttempt(a: RequestIdentity | undefined, b: RequestIdentity): boolean {
  return a?.sequence === b.sequence && a.origin === b.origin && a.attempt > b.attempt;
}
