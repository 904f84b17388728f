/**
 * The commit stage for a majority of owners. The batches that finish in one tick with the same
 * owners form one proposal. If its outcome is unknown, their requests return to the lock stage, and
 * the next election shows whether they must run again (claimer.ts).
 */

import { assert } from '../../../base/assert.ts';
import type { RedisError } from '../../../base/errors.ts';
import type { Deferred, MaybePromise } from '../../../base/maybe-promise.ts';
import { awaitAll, noop } from '../../../base/maybe-promise.ts';
import { TransientMap } from '../../../base/transient-map.ts';
import type { FullDisks } from '../../../cluster/leadership/full-disks.ts';
import { majorityOf } from '../../../cluster/membership/paxos.ts';
import { isExpired } from '../../../model/causal/visibility.ts';
import type { StagedRow } from '../../../storage/replica/record-store.ts';
import type { Consensus } from '../../ordered/consensus.ts';
import { isQuorum } from '../../ordered/election-core.ts';
import type { SlotHoldings } from '../../ordered/slot-holdings.ts';
import type { UnackedPops } from '../../pops/unacked-pops.ts';
import {
  newMemberNotReadyError,
  tooFewReplicasError,
  uncertainWriteError,
} from '../../quorum/quorum-errors.ts';
import { storeHints } from '../../replicator/record-copies.ts';
import type { Claimer } from '../claim/claimer.ts';
import type { Execution } from '../execute/execution.ts';
import type { Batch } from '../requests/batch.ts';
import { needsDirectCommit } from '../requests/ordering.ts';
import type { Doubt, RequestWait, WriteRequest } from '../requests/write-request.ts';
import { requestTimeoutError } from '../requests/write-request.ts';
import type { DirectCommit } from './direct-commit.ts';
import { OrderedBatch } from './ordered-batch.ts';
import { ProposalDraft } from './proposal-draft.ts';
import type { QuorumCommitDeps } from './quorum-commit.ts';

export interface OrderedCommitDeps extends QuorumCommitDeps {
  readonly consensus: Consensus;
  readonly holdings: SlotHoldings;
  readonly fullDisks: Pick<FullDisks, 'isFull'>;
  readonly unackedPops: Pick<UnackedPops, 'create' | 'trackCreated'>;
}

/** Larger proposals would delay the other keys that they contain. */
const maxProposalBytes = 256 * 1024;

export class OrderedCommit implements RequestWait {
  readonly #deps: OrderedCommitDeps;
  readonly #claims: Pick<Claimer, 'stateOf'>;
  readonly #direct: Pick<DirectCommit, 'awaitReads'>;
  readonly #executing = new TransientMap<Batch, OrderedBatch>();
  #submitted: OrderedBatch[] = [];

  constructor(
    deps: OrderedCommitDeps,
    claims: Pick<Claimer, 'stateOf'>,
    direct: Pick<DirectCommit, 'awaitReads'>,
  ) {
    this.#deps = deps;
    this.#claims = claims;
    this.#direct = direct;
  }

  /** Adds the transaction to its batch. */
  commit(executed: Execution): void {
    const { batch, flushes, popped, request, rows } = executed;
    assert(batch !== undefined, 'an ordered transaction must hold locks');
    const ordered =
      this.#executing.get(batch) ?? new OrderedBatch(batch, this.#claims.stateOf(batch));
    // A flush concerns all slots, so no ballot covers it.
    if (flushes.size > 0) throw needsDirectCommit;
    if (rows.length > 0) this.#refuseUnlessReachable(request, ordered.claim.slots);
    const mustPropose = needsProposal(executed);
    // Direct commit needs no space for a proposal, so deletes still work when most disks are full.
    if (mustPropose && !this.#haveSpace(ordered.claim.slots)) throw needsDirectCommit;
    ordered.mustPropose ||= mustPropose;
    ordered.flushed ??= this.#deps.replica.flushed;
    if (popped.length > 0 && request.recipient !== undefined) {
      if (request.recipient.defersDelivery && !request.isWithin(1)) throw requestTimeoutError();
      const pop = this.#deps.unackedPops.create(popped);
      executed.pop = pop.sent;
      ordered.pops = [...(ordered.pops ?? []), pop];
    }
    const waits = this.#direct.awaitReads(executed);
    if (waits !== undefined) ordered.dependencies = [...(ordered.dependencies ?? []), ...waits];
    request.waitsFor = this;
    ordered.add(executed);
    this.#executing.set(batch, ordered);
  }

  /** Commits a batch whose requests have all run, and then releases its locks. */
  submit(batch: Batch): void {
    const ordered = this.#executing.get(batch);
    this.#executing.delete(batch);
    if (ordered === undefined) batch.finish();
    else this.#enqueue(ordered);
  }

  #enqueue(ordered: OrderedBatch): void {
    const { dependencies } = ordered;
    if (dependencies !== undefined) {
      ordered.dependencies = undefined;
      awaitAll(dependencies, (wait) => wait).listen(
        () => this.#enqueue(ordered),
        () => this.#rerun(ordered, undefined),
      );
    } else if (this.#submitted.push(ordered) === 1) this.#deps.system.timers.soon(this.#proposeAll);
  }

  expire(request: WriteRequest): RedisError {
    return request.isReadOnly ? requestTimeoutError() : this.#uncertainError(request);
  }

  #uncertainError(request: WriteRequest): RedisError {
    return uncertainWriteError(1, Math.min(this.#writeQuorum(request), this.#deps.ring.n));
  }

  #writeQuorum({ recordKeys, w }: WriteRequest): number {
    return w ?? this.#deps.settings().quorum(recordKeys[0]?.db ?? 0).configuredW;
  }

  #haveSpace(slots: readonly number[]): boolean {
    const { consensus, fullDisks } = this.#deps;
    return isQuorum(consensus.proposer.votersOf(slots), (member) => !fullDisks.isFull(member));
  }

  #refuseUnlessReachable(request: WriteRequest, slots: readonly number[]): void {
    const { consensus, ring } = this.#deps;
    const w = this.#writeQuorum(request);
    if (consensus.hasQuorum(slots, w)) return;
    if (ring.awaitsNewcomers) throw newMemberNotReadyError;

    const needed = Math.min(w, ring.n);
    throw tooFewReplicasError(
      needed,
      Math.min(needed - 1, ring.countWritable(ring.ownersOf(slots[0] ?? 0))),
    );
  }

  readonly #proposeAll = (): void => {
    const { consensus, ring } = this.#deps;
    const drafts: ProposalDraft[] = [];
    const preempted: OrderedBatch[] = [];
    const submitted = this.#submitted;
    this.#submitted = [];
    for (const ordered of submitted) {
      const { claim, executions } = ordered;
      if (claim.layout !== ring.version || !consensus.acceptor.core.allows(claim)) {
        preempted.push(ordered);
        continue;
      }
      const voters = consensus.proposer.votersOf(claim.slots);
      let w = ordered.mustPropose ? majorityOf(ring.n) : 0;
      for (const { request, rows } of executions)
        if (rows.length > 0) w = Math.max(w, this.#writeQuorum(request));
      let draft = drafts.findLast((other) => other.voters === voters && other.w === w);
      if (draft === undefined || draft.bytes > maxProposalBytes) {
        draft = new ProposalDraft(this.#deps, voters, w);
        drafts.push(draft);
      }
      draft.add(ordered);
    }
    for (const draft of drafts) {
      if (draft.w > 0) this.#propose(draft);
      else this.#finishAfter(consensus.proposer.confirm(draft), draft, undefined);
    }
    for (const ordered of preempted) this.#rerun(ordered, undefined);
  };

  #propose(draft: ProposalDraft): void {
    const { consensus, replica, ring, system } = this.#deps;
    const proposal = draft.finish();
    const { id } = proposal;
    const doubt = { proposalId: id, layout: ring.version, sentAtMs: system.clock.monotonicMs() };
    for (const { batch, rows } of draft.batches) batch.lease?.markCommitted(rows);
    let written: MaybePromise<void>;
    consensus.ownWrites.set(id, () => {
      written ??= this.#write(draft);
      return written;
    });
    const committed = consensus.proposer.propose(proposal, draft.w, (owner) =>
      this.#storeHints(owner, draft),
    );
    committed.listen(
      () => consensus.ownWrites.delete(id),
      () => {
        consensus.ownWrites.delete(id);
        // The proposal may yet be chosen, and this node does not remember its dots (rule: actor lifetime).
        if (written === undefined) replica.actors.renew();
      },
    );
    this.#finishAfter(committed, draft, doubt);
  }

  #write({ batches, rows }: ProposalDraft): MaybePromise<void> {
    const { replica, unackedPops } = this.#deps;
    for (const { pops, rows: own } of batches)
      if (pops !== undefined && !own[0]?.isRemote)
        for (const pop of pops) unackedPops.trackCreated(pop);
    const local = rows.some(({ isRemote }) => isRemote)
      ? rows.filter(({ isRemote }) => !isRemote)
      : rows;
    return replica.staging.writeDeferred(local, batches[0]?.flushed ?? replica.flushed);
  }

  #finishAfter(
    outcome: Deferred<void>,
    { batches }: ProposalDraft,
    doubt: Omit<Doubt, 'execution'> | undefined,
  ): void {
    const { consensus, counts } = this.#deps;
    const succeed = (): void => {
      if (doubt !== undefined) counts.orderedCommits += 1;
      for (const { batch, executions } of batches) {
        for (const executed of executions) executed.resolve();
        if (batch.lease?.id) consensus.flushSettled();
        batch.finish();
      }
    };
    outcome.listen(succeed, () => {
      for (const ordered of batches) this.#rerun(ordered, doubt);
    });
  }

  /** Discards the batch's changes and queues its requests again, ahead of later ones. */
  #rerun(
    { batch, claim, executions, rows }: OrderedBatch,
    doubt: Omit<Doubt, 'execution'> | undefined,
  ): void {
    const { holdings, replica } = this.#deps;
    holdings.release(claim.slots);
    for (const { recordKey } of rows) replica.elements.collections.invalidate(recordKey);
    for (const execution of executions) {
      for (const { request } of execution.results()) {
        request.hasExecuted = false;
        request.waitsFor = undefined;
        if (doubt !== undefined && !request.isReadOnly)
          request.addDoubt({ ...doubt, execution }, this.#uncertainError(request));
      }
    }
    const again = new Set([
      ...(batch.deferred ?? []),
      ...executions.flatMap((one) => one.results().map(({ request }) => request)),
    ]);
    batch.deferred = batch.requests.filter((request) => again.has(request));
    batch.finish();
  }

  #storeHints(owner: number, { rows }: ProposalDraft): void {
    const { ring } = this.#deps;
    const isOwned = ({ recordKey }: StagedRow): boolean =>
      ring.ownerSets(recordKey.slot).some((owners) => owners.includes(owner));
    if (owner !== ring.self)
      storeHints(this.#deps, owner, rows.filter(isOwned), () => 'courtesy').catch(noop);
  }
}

/**
 * A write that has changed nothing must still rule out its other attempts. A transaction that has
 * found a key expired must rule out proposals that extend its life (rule: ordered expiry).
 */
function needsProposal(executed: Execution): boolean {
  if (executed.rows.length > 0) return true;
  if (executed.read.some(({ expireAtMs, nowMs }) => isExpired(expireAtMs, nowMs))) return true;
  const { remoteLogs } = executed.request;
  if (remoteLogs?.used.some(({ outcome }) => outcome?.isExpired)) return true;
  return executed
    .results()
    .some(
      ({ request }) => !request.isReadOnly && (request.identity ?? request.doubts) !== undefined,
    );
}
