/**
 * The sender of fenced commits. As in a group commit, batches with the same owners form one proposal if
 * they finish in one tick, or while the previous proposal awaits its majority.
 *
 * If its outcome is unknown, their requests return to the lock stage, and
 * the next election shows whether they must run again (claimer.ts).
 */

import { appendItem } from '../../../base/arrays.ts';
import type { RedisError } from '../../../base/errors.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { awaitAll, noop } from '../../../base/maybe-promise.ts';
import type { Timer } from '../../../base/runtime/interfaces.ts';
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
import type { Execution } from '../execute/execution.ts';
import { needsDirectCommit } from '../requests/ordering.ts';
import type { Doubt, RequestWait, WriteRequest } from '../requests/write-request.ts';
import { requestTimeoutError } from '../requests/write-request.ts';
import type { DirectCommit } from './direct-commit.ts';
import { type OrderedBatch, orderedBatchOf } from './ordered-batch.ts';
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

/** The longest wait for the previous proposal, whose owners may be far away. */
const maxGatherMs = 10;

type DirectStage = Pick<DirectCommit, 'addCopies' | 'awaitReads' | 'refuseUnlessReachable'>;

export class OrderedCommit implements RequestWait {
  readonly #deps: OrderedCommitDeps;
  readonly #direct: DirectStage;
  #submitted: OrderedBatch[] = [];
  /** The latest proposal, until it is chosen or has failed. */
  #undecided: ProposalDraft | undefined;
  /** Left running between proposals, because resetting it costs more than occasionally proposing early. */
  #gatherTimer: Timer | undefined;

  constructor(deps: OrderedCommitDeps, direct: DirectStage) {
    this.#deps = deps;
    this.#direct = direct;
  }

  /** Adds the transaction to its batch. */
  commit(executed: Execution): void {
    const { holdings, replica, ring, unackedPops } = this.#deps;
    const { batch, flushes, popped, request, rows } = executed;
    const ordered = orderedBatchOf(batch);
    // A flush concerns all slots, so no ballot covers it.
    if (flushes.size > 0) throw needsDirectCommit;
    let w = needsProposal(executed, holdings) ? majorityOf(ring.n) : 0;
    if (rows.length > 0) {
      w = Math.max(w, this.#writeQuorum(request));
      this.#refuseUnlessReachable(executed, ordered.slots, w);
    }
    // Direct commit needs no space for a proposal, so deletes still work when most disks are full.
    if (w > 0 && !this.#haveSpace(ordered.slots)) throw needsDirectCommit;
    if (popped.length > 0 && request.recipient !== undefined) {
      if (request.recipient.defersDelivery && !request.isWithin(1)) throw requestTimeoutError();
      const pop = unackedPops.create(popped);
      executed.pop = pop.sent;
      ordered.pops = appendItem(ordered.pops ?? [], pop);
    }
    const waits = this.#direct.awaitReads(executed);
    if (waits !== undefined) ordered.dependencies = [...(ordered.dependencies ?? []), ...waits];
    request.waitsFor = this;
    ordered.w = Math.max(ordered.w, w);
    ordered.flushed ??= replica.flushed;
    ordered.executions = appendItem(ordered.executions, executed);
    ordered.add(rows);
  }

  /** Commits a batch whose requests have all run, and then releases its locks. */
  submit(ordered: OrderedBatch): void {
    const { timers } = this.#deps.system;
    const { batch, dependencies, executions } = ordered;
    if (executions.length === 0) batch.finish();
    else if (dependencies !== undefined) {
      ordered.dependencies = undefined;
      awaitAll(dependencies, (wait) => wait).listen(
        () => this.submit(ordered),
        () => this.#rerun(ordered, undefined),
      );
    } else if (this.#submitted.push(ordered) === 1) {
      if (this.#undecided === undefined) timers.inPhase('propose', this.#proposeAll);
      else this.#gatherTimer ??= timers.after(maxGatherMs, this.#onGatherTimer);
    }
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
    return isQuorum(this.#deps.consensus.proposer.votersOf(slots), this.#hasSpace);
  }

  readonly #hasSpace = (member: number): boolean => !this.#deps.fullDisks.isFull(member);

  /** Copies beyond a majority may be hints, under the rules of direct commit. */
  #refuseUnlessReachable(executed: Execution, slots: readonly number[], w: number): void {
    const { consensus, ring } = this.#deps;
    if (consensus.hasQuorum(slots, w)) return;
    if (ring.awaitsNewcomers) throw newMemberNotReadyError;
    if (consensus.hasQuorum(slots) && !executed.usesRemoteKeys) {
      this.#direct.refuseUnlessReachable(executed, w);
      return;
    }
    const needed = Math.min(w, ring.n);
    const reachable = ring.countWritable(ring.ownersOf(slots[0] ?? 0));
    throw tooFewReplicasError(needed, Math.min(needed - 1, reachable));
  }

  readonly #onGatherTimer = (): void => {
    this.#gatherTimer = undefined;
    this.#proposeAll();
  };

  readonly #proposeAll = (): void => {
    const { consensus, ring } = this.#deps;
    const drafts: ProposalDraft[] = [];
    const preempted: OrderedBatch[] = [];
    const submitted = this.#submitted;
    this.#submitted = [];
    for (const ordered of submitted) {
      if (ordered.layout !== ring.version || !consensus.acceptor.core.allows(ordered))
        preempted.push(ordered);
      else this.#draftFor(ordered, drafts).add(ordered);
    }
    for (const draft of drafts) {
      if (draft.w > 0) this.#propose(draft);
      else this.#confirm(draft);
    }
    for (const ordered of preempted) this.#rerun(ordered, undefined);
  };

  #draftFor({ slots, w }: OrderedBatch, drafts: ProposalDraft[]): ProposalDraft {
    const voters = this.#deps.consensus.proposer.votersOf(slots);
    for (const draft of drafts)
      if (draft.voters === voters && draft.w === w && draft.bytes <= maxProposalBytes) return draft;
    const draft = new ProposalDraft(this.#deps, voters, w);
    drafts.push(draft);
    return draft;
  }

  /** An owner's answer may reveal a direct commit that a batch has not seen. */
  #confirm(draft: ProposalDraft): void {
    const { consensus, holdings } = this.#deps;
    consensus.proposer.confirm(draft).listen(
      () => {
        for (const ordered of draft.batches) {
          if (ordered.trustedSlots.every((slot) => holdings.isComplete(slot)))
            this.#succeed(ordered, true);
          else this.#requeue(ordered, undefined);
        }
      },
      () => {
        for (const ordered of draft.batches) this.#rerun(ordered, undefined);
      },
    );
  }

  #propose(draft: ProposalDraft): void {
    const { consensus, counts, holdings, replica, ring, system } = this.#deps;
    const proposal = draft.finish();
    const { id } = proposal;
    const doubt = { proposalId: id, layout: ring.version, sentAtMs: system.clock.monotonicMs() };
    for (const ordered of draft.batches) ordered.batch.lease?.markCommitted(ordered.rows);
    let written: MaybePromise<void>;
    consensus.ownWrites.set(id, () => {
      written ??= this.#write(draft);
      this.#onDecided(draft);
      return written;
    });
    this.#undecided = draft;
    const w = draft.voters.every(({ length }) => draft.w <= majorityOf(length)) ? 0 : draft.w;
    consensus.proposer
      .propose(
        proposal,
        w,
        (owner) => this.#storeHints(owner, draft),
        draft.batches.every(this.#hasOverlappingReads),
      )
      .listen(
        (hasAllCopies) => {
          consensus.ownWrites.delete(id);
          this.#onDecided(draft);
          counts.orderedCommits += 1;
          holdings.markChosen(draft.slots);
          for (const ordered of draft.batches) this.#succeed(ordered, hasAllCopies);
        },
        () => {
          consensus.ownWrites.delete(id);
          this.#onDecided(draft);
          // The proposal may yet be chosen, and this node does not remember its dots (rule: actor lifetime).
          if (written === undefined) replica.actors.renew();
          this.#deps.regions?.reportGap();
          for (const ordered of draft.batches) this.#rerun(ordered, doubt);
        },
      );
  }

  /** True if every read quorum includes one of the owners that store the batch at once. */
  readonly #hasOverlappingReads = ({ rows }: OrderedBatch): boolean => {
    const { n, r } = this.#deps.settings().quorum(rows[0]?.recordKey.db ?? 0);
    return r + majorityOf(n) > n;
  };

  /** Starts the next proposal, which shares a log append with these rows. */
  #onDecided(draft: ProposalDraft): void {
    if (this.#undecided !== draft) return;
    this.#undecided = undefined;
    if (this.#submitted.length > 0) this.#deps.system.timers.inPhase('propose', this.#proposeAll);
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

  #succeed({ batch, executions }: OrderedBatch, hasAllCopies: boolean): void {
    for (const executed of executions) this.#complete(executed, hasAllCopies);
    if (batch.lease?.id) this.#deps.consensus.flushSettled();
    batch.finish();
  }

  /** Ends a transaction that a majority has applied. */
  #complete(executed: Execution, hasAllCopies: boolean): void {
    const { request, rows, usesRemoteKeys } = executed;
    const { n } = this.#deps.ring;
    this.#deps.regions?.ship(rows);
    const w = hasAllCopies || rows.length === 0 ? 0 : this.#writeQuorum(request);
    if (w <= majorityOf(n)) executed.resolve();
    else if (usesRemoteKeys) executed.reject(uncertainWriteError(majorityOf(n), w));
    else {
      for (const result of executed.results()) result.request.hasExecuted = true;
      this.#direct.addCopies(executed, w);
    }
  }

  #rerun(ordered: OrderedBatch, doubt: Omit<Doubt, 'complete'> | undefined): void {
    this.#deps.holdings.release(ordered.slots);
    this.#requeue(ordered, doubt);
  }

  /** Discards the batch's changes and queues its requests again, ahead of later ones. */
  #requeue(
    { batch, executions, rows }: OrderedBatch,
    doubt: Omit<Doubt, 'complete'> | undefined,
  ): void {
    const { replica } = this.#deps;
    for (const { recordKey } of rows) replica.elements.collections.invalidate(recordKey);
    for (const execution of executions) {
      for (const { request } of execution.results()) {
        request.hasExecuted = false;
        request.waitsFor = undefined;
        if (doubt !== undefined && !request.isReadOnly)
          request.addDoubt(
            { ...doubt, complete: () => this.#complete(execution, false) },
            this.#uncertainError(request),
          );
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
function needsProposal(executed: Execution, holdings: SlotHoldings): boolean {
  if (executed.rows.length > 0) return true;
  for (const { expireAtMs, nowMs, recordKey } of executed.read)
    if (isExpired(expireAtMs, nowMs) && !holdings.hasChosen(recordKey.slot)) return true;
  const { remoteLogs } = executed.request;
  if (remoteLogs?.used.some(({ outcome }) => outcome?.isExpired)) return true;
  return executed
    .results()
    .some(
      ({ request }) => !request.isReadOnly && (request.identity ?? request.doubts) !== undefined,
    );
}
