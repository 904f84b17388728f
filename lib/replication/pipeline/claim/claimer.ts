/**
 * The claim stage of ordered commit. It makes sure that this node holds the ballots of a batch's
 * slots, and answers the requests that an earlier attempt has committed (rule: receipts).
 */

import { assert } from '../../../base/assert.ts';
import { NotCoordinator, RedisError } from '../../../base/errors.ts';
import { runWithCallbacks } from '../../../base/maybe-promise.ts';
import type { System } from '../../../base/runtime/interfaces.ts';
import { TransientMap } from '../../../base/transient-map.ts';
import type { RingView } from '../../../cluster/leadership/ring-view.ts';
import { majorityOf } from '../../../cluster/membership/paxos.ts';
import { distinctSlots } from '../../../storage/records/record-key.ts';
import type { Replica } from '../../../storage/replica/replica.ts';
import type { LockTable } from '../../locks/lock-table.ts';
import type { OperationCounts } from '../../operations/operation-counts.ts';
import type { RequestId, RequestIdentity } from '../../operations/request-identity.ts';
import { CommittedEarlier, requestIdText } from '../../operations/request-identity.ts';
import type { Claim } from '../../ordered/acceptor-core.ts';
import type { Consensus } from '../../ordered/consensus.ts';
import type { OwnerSets } from '../../ordered/election-core.ts';
import { isQuorum } from '../../ordered/election-core.ts';
import { proposalReceiptId } from '../../ordered/payload.ts';
import type { Election, ElectionRequest } from '../../ordered/proposer.ts';
import type { Receipt } from '../../ordered/receipt-log.ts';
import { decodeReceipts } from '../../ordered/receipt-log.ts';
import { RoundFailure } from '../../ordered/round.ts';
import type { SlotHoldings } from '../../ordered/slot-holdings.ts';
import type { DamageTracker } from '../../quorum/damage-tracker.ts';
import type { OperationSettings, TermsView } from '../../quorum/deps.ts';
import type { PendingCommits } from '../../quorum/pending-commits.ts';
import { tooFewReplicasError, uncertainWriteError } from '../../quorum/quorum-errors.ts';
import type { Batch } from '../requests/batch.ts';
import { needsDirectCommit } from '../requests/ordering.ts';
import type { Doubt, WriteRequest } from '../requests/write-request.ts';
import { OrderedState } from './ordered-state.ts';

export interface ClaimerDeps {
  readonly consensus: Consensus;
  readonly counts: OperationCounts;
  readonly damage: DamageTracker;
  readonly holdings: SlotHoldings;
  readonly pendingCommits: Pick<PendingCommits, 'failures'>;
  readonly replica: Replica;
  readonly ring: RingView;
  readonly settings: () => OperationSettings;
  readonly claimed: LockTable;
  readonly system: System;
  readonly terms: TermsView;
}

/**
 * A first attempt of at most this age runs even if the voters have no receipts that old. It cannot
 * have been abandoned, retried and then forgotten in a restart so quickly.
 */
const youngMs = 500;
const maxBackoffMs = 40;

interface Candidate {
  readonly batch: Batch;
  readonly slots: readonly number[];
  readonly onClaimed: () => void;
  /** The requests whose receipts are looked up. */
  doubtful: readonly WriteRequest[];
  failures: number;
}

export class Claimer {
  readonly #deps: ClaimerDeps;
  readonly #states = new TransientMap<Batch, OrderedState>();
  /**
   * Batches that await an election, grouped by owners so that each group needs one prepare round.
   */
  readonly #candidates = new Map<OwnerSets, Candidate[]>();

  constructor(deps: ClaimerDeps) {
    this.#deps = deps;
  }

  /** Leases from different grantors can overlap, so a local lock keeps batches from sharing a ballot. */
  claim(batch: Batch, onClaimed: () => void): void {
    const { claimed } = this.#deps;
    const lockIds = distinctSlots(batch.recordKeys);
    batch.unclaim = () => {
      this.#states.delete(batch);
      claimed.release({ lockIds });
    };
    claimed.acquire({
      lockIds,
      awaitedLocks: 0,
      onLocked: () =>
        this.#claimLocked({ batch, slots: lockIds, onClaimed, doubtful: [], failures: 0 }),
    });
  }

  /** Returns the ballots and the uncommitted writes of a batch that has been claimed. */
  stateOf(batch: Batch): OrderedState {
    const state = this.#states.get(batch);
    assert(state !== undefined, 'an ordered batch must be claimed before it loads');
    return state;
  }

  /** Adds slots to the claim of a batch that has written nothing. Resolves with false on contention. */
  async extend(batch: Batch): Promise<boolean> {
    const { claimed, consensus, counts } = this.#deps;
    const { recordKeys, unclaim } = batch;
    const ordered = this.stateOf(batch);
    const held = new Set(ordered.claim.slots);
    const slots = distinctSlots(recordKeys).filter((slot) => !held.has(slot));
    if (slots.length > 0 && !claimed.areFree(slots)) return false;
    void claimed.lock(slots);
    batch.unclaim = () => {
      unclaim?.();
      claimed.release({ lockIds: slots });
    };
    let claim: Claim = { layout: ordered.claim.layout, slots, ballots: [] };
    try {
      if (slots.length > 0)
        ({ claim } = await consensus.proposer.elect({
          slots,
          retriedSlots: [],
          lookUps: [],
          lookBackMs: 0,
        }));
    } catch (error) {
      if (!(error instanceof RoundFailure)) throw error;
      counts.electionsFailed += 1;
      return false;
    }
    counts.slotElections += slots.length;
    const { layout } = claim;
    const ballots = [...ordered.claim.ballots, ...claim.ballots];
    // The batch may have timed out during the election.
    if (!this.#states.has(batch)) return false;
    this.#states.set(
      batch,
      new OrderedState({ layout, slots: [...held, ...slots], ballots }, false),
    );
    return layout === ordered.claim.layout;
  }

  #proceed({ batch, onClaimed }: Candidate, claim: Claim, isComplete: boolean): void {
    this.#states.set(batch, new OrderedState(claim, isComplete));
    onClaimed();
  }

  #claimLocked(candidate: Candidate): void {
    const { batch, slots } = candidate;
    const { consensus, holdings, ring } = this.#deps;
    const generation = this.#generation();
    const ballots = slots.map((slot) => holdings.ballotOf(slot, generation));
    // A grantor may have direct commits that this node has not received yet.
    const isHeld = !ballots.includes(0) && !batch.lease?.id && consensus.hasQuorum(slots);
    if (isHeld && !batch.requests.some(this.#isDoubtful))
      this.#proceed(candidate, { layout: ring.version, slots, ballots }, true);
    else this.#enqueue(candidate);
  }

  /** Increases whenever this node may have missed a direct commit or lost a record. */
  #generation(): number {
    const { damage, pendingCommits, replica, ring, terms } = this.#deps;
    return (
      ring.changes +
      terms.changes +
      damage.count +
      pendingCommits.failures +
      replica.actors.renewals
    );
  }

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
    const { batch, slots } = candidate;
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

  async #elect(candidates: readonly Candidate[]): Promise<void> {
    const { consensus, counts, holdings, ring, system } = this.#deps;
    const generation = this.#generation();
    let election: Election;
    try {
      election = await consensus.proposer.elect(this.#electionFor(candidates));
    } catch (error) {
      if (!(error instanceof RoundFailure)) throw error;
      counts.electionsFailed += 1;
      for (const candidate of candidates) {
        if (error.isRefused) this.#giveUp(candidate, true);
        else this.#retry(candidate);
      }
      return;
    }
    const { claim, votes } = election;
    counts.slotElections += claim.slots.length;
    holdings.record(election, votes.get(ring.self), consensus.voters.of, {
      generation,
      nowMs: system.clock.monotonicMs(),
    });
    const ballots = new Map(claim.slots.map((slot, at) => [slot, claim.ballots[at] ?? 0]));
    const found = [...votes.values()].flatMap((vote) => decodeReceipts(vote.receipts));
    const receipts = new Map(found.map((receipt) => [requestIdText(receipt), receipt]));
    for (const candidate of candidates) {
      const { batch, doubtful, slots } = candidate;
      // The votes may reveal retries that this node did not know of.
      if (
        batch.requests.some((request) => this.#isDoubtful(request) && !doubtful.includes(request))
      ) {
        this.#enqueue(candidate);
        continue;
      }
      for (const request of doubtful) this.#resolveDoubt(request, doubtful, receipts, election);
      const isComplete = batch.localKeys.every(
        ({ slot }) => holdings.ballotOf(slot, generation) !== 0,
      );
      if (!isComplete) counts.incompleteLoads += 1;
      const own = {
        layout: claim.layout,
        slots,
        ballots: slots.map((slot) => ballots.get(slot) ?? 0),
      };
      this.#proceed(candidate, own, isComplete);
    }
  }

  #electionFor(candidates: readonly Candidate[]): ElectionRequest {
    const nowMs = this.#deps.system.clock.monotonicMs();
    const slots = new Set<number>();
    const retriedSlots: number[] = [];
    const lookUps: RequestId[] = [];
    let sinceMs = nowMs;
    for (const candidate of candidates) {
      const { requests } = candidate.batch;
      for (const slot of candidate.slots) slots.add(slot);
      candidate.doubtful = requests.filter(this.#isDoubtful);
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

  /** Ends the request, unless it is certain that no attempt has been committed. */
  #resolveDoubt(
    request: WriteRequest,
    others: readonly WriteRequest[],
    receipts: ReadonlyMap<string, Receipt>,
    election: Election,
  ): void {
    const { doubts, identity } = request;
    if (!request.isPending) return;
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
    request.retryState().isFinal = true;
    if (needed > majorityOf(n)) request.abandon(uncertainWriteError(majorityOf(n), needed));
    else if (own !== undefined) own.execution.resolve();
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
    const { consensus, ring, system } = this.#deps;
    const { doubts, identity, recordKeys } = request;
    const ageMs = system.clock.monotonicMs() - doubtSinceMs(request);
    if (doubts === undefined && identity?.attempt === 0 && ageMs < youngMs) return true;
    if (((identity ?? doubts?.[0])?.layout ?? 0) < ring.oldest) return false;
    return isQuorum(
      consensus.voters.of(recordKeys[0]?.slot ?? 0),
      (member) => (votes.get(member)?.memoryMs ?? 0) > ageMs,
    );
  }

  /** The delay is random, because another node may be competing for the slots. */
  #retry(candidate: Candidate): void {
    const { random, timers } = this.#deps.system;
    candidate.failures += 1;
    const delayMs = random.below(Math.min(2 ** candidate.failures, maxBackoffMs));
    timers.after(delayMs, () => this.#enqueue(candidate));
  }

  /** Without a majority, the requests are refused. */
  #giveUp({ batch, slots }: Candidate, isRefused: boolean): void {
    const { ring } = this.#deps;
    const reachable = Math.min(...slots.map((slot) => ring.countWritable(ring.ownersOf(slot))));
    const needed = majorityOf(ring.n);
    for (const request of batch.requests) {
      // Owners with failed disks cannot vote, but still serve reads.
      const mayRead = request.isReadOnly && (isRefused || !ring.acceptsWrites(ring.self));
      request.fail(
        mayRead ? needsDirectCommit : tooFewReplicasError(needed, Math.min(reachable, needed - 1)),
      );
    }
    batch.finish();
  }
}

function doubtSinceMs({ doubts, identity }: WriteRequest): number {
  return (identity ?? doubts?.[0])?.sentAtMs ?? 0;
}

function isLaterAttempt(a: RequestIdentity | undefined, b: RequestIdentity): boolean {
  return a?.sequence === b.sequence && a.origin === b.origin && a.attempt > b.attempt;
}
