/**
 * The commit stage in a ring: Dynamo's write (section 4.5). The records are sent to the other owners
 * and stored locally at once, and the transaction succeeds when W nodes hold them. It is never undone.
 */

import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { awaitAll, Deferred } from '../../../base/maybe-promise.ts';
import { nodeIdBytes } from '../../../cluster/membership/identity.ts';
import type { Timestamp } from '../../../model/causal/hybrid-clock.ts';
import { decodeRecord, encodeRecord } from '../../../model/causal/record-codec.ts';
import type { Store } from '../../../storage/engine/store.ts';
import type { CommitWaiter } from '../../../storage/engine/write-batch.ts';
import type { RecordKey } from '../../../storage/records/record-key.ts';
import { notifyWhenSettled } from '../../../storage/replica/record-store.ts';
import { isStrict } from '../../operations/quorum-policy.ts';
import type { PopEntry } from '../../pops/pop-messages.ts';
import type { UnackedPops } from '../../pops/unacked-pops.ts';
import type { LeadershipView } from '../../quorum/deps.ts';
import {
  newMemberNotReadyError,
  tooFewReplicasError,
  uncertainWriteError,
} from '../../quorum/quorum-errors.ts';
import { deferLocalWrite } from '../../replicator/record-copies.ts';
import { Replication } from '../../replicator/replication.ts';
import { sendFlush } from '../../replicator/ring-flush.ts';
import type { Execution } from '../execute/execution.ts';
import { allowsSloppyQuorum, sloppyQuorumError } from '../requests/sloppy-quorum.ts';
import type { WriteRequest } from '../requests/write-request.ts';
import { requestTimeoutError } from '../requests/write-request.ts';
import { type CrossGroupCommitDeps, commitGroups, splitByGroup } from './cross-group-commit.ts';
import { QuorumCommit } from './quorum-commit.ts';

export interface DirectCommitDeps extends CrossGroupCommitDeps {
  readonly leadership: LeadershipView;
  readonly newestTimestamp: () => Timestamp;
  readonly store: Store;
  readonly unackedPops: Pick<UnackedPops, 'create' | 'trackCoordinated'>;
}

export class DirectCommit {
  readonly #deps: DirectCommitDeps;

  constructor(deps: DirectCommitDeps) {
    this.#deps = deps;
  }

  commit(executed: Execution): void {
    const { flushes, read, request, rows, store } = executed;
    const w = request.w ?? this.#configuredW(rows[0]?.recordKey.db ?? 0);
    this.refuseUnlessReachable(executed, w);
    const isFallback = executed.batch?.hintTarget !== undefined;
    if (isFallback) this.#admitOnFallback(executed);
    const pop = this.#trackPop(executed);
    // A write that ends as uncertain affects its keys too.
    if (request.isSloppy && !request.isReadOnly) this.#deps.counts.countSloppy(isFallback);
    // A fallback's working copy may lack most of the key, so its owners send the write instead.
    if (isFallback) this.#deps.regions?.reportGap();
    else this.#deps.regions?.ship(rows);
    const reads = this.awaitReads(executed);
    const groups = splitByGroup(this.#deps, executed);
    if (rows.length > 0 && flushes.size === 0 && reads === undefined && groups === undefined) {
      new QuorumCommit(this.#deps, executed, w, pop, executed).start();
      return;
    }
    const parts = reads ?? [];
    const write = (): void => {
      parts.push(...this.#sendFlushes(executed));
      if (rows.length === 0) parts.push(store.committed(read));
      else if (groups !== undefined) parts.push(commitGroups(this.#deps, executed, groups, w, pop));
      else {
        const written = new Deferred<void>();
        parts.push(written);
        new QuorumCommit(this.#deps, executed, w, pop, written).start();
      }
    };
    if (flushes.size === 0) write();
    else this.#deps.store.atomically(write);
    const done = awaitAll(parts, (part) => part);
    notifyWhenSettled(done.pending ? this.#deps.inFlight.track(done) : done, executed);
  }

  /** Brings a transaction that a majority has stored up to W copies, with hints if it may use them. */
  addCopies(executed: Execution, w: number): void {
    const { batch, read, request, rows, value } = executed;
    const store = { write: (_: unknown, waiter: CommitWaiter) => waiter.resolve() };
    const stored = { request, batch, store, read, rows, value };
    new QuorumCommit(this.#deps, stored, w, undefined, executed).start();
  }

  #configuredW(db: number): number {
    return this.#deps.settings().quorum(db).configuredW;
  }

  /** Throws if W cannot be reached. Must be called before anything is written or sent. */
  refuseUnlessReachable({ request, rows }: Execution, w: number): void {
    const { ring } = this.#deps;
    let checkedSlot = -1;
    let isHintable: boolean | undefined;
    for (const { recordKey } of rows) {
      if (recordKey.slot === checkedSlot) continue;
      checkedSlot = recordKey.slot;
      const owners = ring.ownersOf(checkedSlot);
      const needed = Math.min(w, owners.length);
      const reachable = ring.countWritable(owners);
      if (reachable >= needed && ring.layouts.length === 1) continue;
      isHintable ??= allowsSloppyQuorum(this.#deps, rows, request);
      const error =
        reachable < needed && !isHintable
          ? tooFewReplicasError(needed, reachable)
          : sloppyQuorumError(this.#deps, request, recordKey, w);
      if (error !== undefined) throw ring.awaitsNewcomers ? newMemberNotReadyError : error;
    }
  }

  #admitOnFallback({ rows }: Execution): void {
    const bytes = rows.reduce(
      (sum, { recordKey, row }) => sum + nodeIdBytes + recordKey.storageKey.length + row.length,
      0,
    );
    this.#deps.hints.admitFallbackWrite(bytes);
  }

  #trackPop(executed: Execution): PopEntry | undefined {
    const { flushes, popped, request, rows } = executed;
    if (popped.length === 0 || flushes.size > 0 || request.recipient === undefined)
      return undefined;
    // A recipient that runs 0.3.0 would discard a pop that has exceeded the request timeout.
    if (request.recipient.defersDelivery && !request.isWithin(1)) throw requestTimeoutError();
    const { unackedPops } = this.#deps;
    const pop = rows[0]?.isRemote
      ? unackedPops.create(popped)
      : unackedPops.trackCoordinated(popped);
    executed.pop = pop.sent;
    return pop;
  }

  /** Returns a wait for each record that the transaction only read and W nodes may not hold yet. */
  awaitReads({ read, request, rows }: Execution): MaybePromise<unknown>[] | undefined {
    // Writes to the only key follow that key's earlier writes to each owner.
    const followsEarlier = read.length === 1 && rows.length > 0;
    let waits: MaybePromise<unknown>[] | undefined;
    for (const staged of read) {
      const { isChanged, recordKey } = staged;
      if (isChanged || recordKey.isElement) continue;
      const pending = followsEarlier ? undefined : this.#deps.pendingCommits.waitFor(recordKey);
      if (pending === undefined && !staged.readUnreplicatedWrite) continue;
      waits ??= [];
      waits.push(pending);
      // Copy the record now, because the commit may reuse the memory of its row.
      const bytes = staged.readUnreplicatedWrite && encodeRecord(staged.record);
      if (bytes) waits.push(deferLocalWrite(() => this.#writeBack(recordKey, bytes, request)));
    }
    return waits;
  }

  /** Sends a record that was read to its owners. Resolves once W nodes hold it. */
  #writeBack(recordKey: RecordKey, bytes: Buffer, request: WriteRequest): MaybePromise<unknown> {
    const { replica, ring, unreplicated } = this.#deps;
    const again = (): MaybePromise<unknown> => this.#writeBack(recordKey, bytes, request);
    const transaction = unreplicated.pendingFor(recordKey);
    if (transaction !== undefined) return transaction.then(again, again);
    const { isSloppy, policy } = request;
    const outcome = new Deferred<void>();
    const replication = new Replication(this.#deps, {
      records: [{ recordKey, bytes }],
      w: this.#configuredW(recordKey.db),
      leaseId: 0,
      pop: undefined,
      reportsUnseen: false,
      isSloppy,
      onBehalfOf: ring.self,
      mayRecover: () => true,
      hintRules: () => ({
        usesFallbacks: !isStrict(this.#deps, policy, recordKey.db),
        // These hints may hold a fenced write, so they must not count toward R (rule: readable hints).
        isPartial: () => true,
      }),
      onReplicated: () => outcome.resolve(),
      onFailed: (error) => outcome.reject(error),
    });
    replication.start();
    notifyWhenSettled(replica.merge(recordKey, decodeRecord(bytes)), replication);
    return outcome;
  }

  /** Sends the flushes to all members, after earlier transactions and ahead of later writes. */
  #sendFlushes(executed: Execution): readonly MaybePromise<void>[] {
    const { flushes, request } = executed;
    if (flushes.size === 0) return [];
    const { commitMessages, ring } = this.#deps;
    commitMessages.flush();
    request.waitsFor = { expire: () => uncertainWriteError(0, ring.active.length) };
    return executed.flushGroups().map((flush) => sendFlush(this.#deps, flush));
  }
}
