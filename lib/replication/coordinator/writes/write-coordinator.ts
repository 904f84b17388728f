/**
 * Executes the writes that this node coordinates. It does so as an owner or, when no owner is
 * reachable, as a fallback that writes to a hint (Dynamo 4.5, 4.6). There are three kinds:
 *
 * - A plain SET supersedes everything on this replica. It is by far the most common, so `overwrite`
 *   replaces the cached record without decoding it.
 * - DYN.PUT, DYN.DEL and tracked SETs supersede exactly the siblings in the client's context.
 * - A read-modify-write first reads the value from a quorum.
 *
 * `overwrite` borrows its buffers for the call. `update` and `put` may run later and must be given
 * copies (`borrowed.ts`).
 */
import { RedisError } from '../../../base/errors.ts';
import type { Deferred, MaybePromise } from '../../../base/maybe-promise.ts';
import type { VersionVector } from '../../../model/causal/version-vector.ts';
import type { Update } from '../../../model/strings/update.ts';
import type { RecordKey } from '../../../storage/records/record-key.ts';
import { encodedRecordInRow, readRecord } from '../../../storage/records/stored-record.ts';
import type { PutRequest, UpdateResult } from '../common/coordinator.ts';
import { atDeadline } from '../common/deadlines.ts';
import { RingReadiness } from '../common/ring-readiness.ts';
import type { SlotLocks } from '../common/slot-locks.ts';
import { UnexecutedWrites } from '../common/unexecuted-writes.ts';
import {
  type BlindSet,
  BlindSetResult,
  executePut,
  executeUpdate,
  isBlindSet,
} from '../common/update-core.ts';
import { BatchedReads } from '../reads/batched-reads.ts';
import type { DigestReads } from '../reads/digest-reads.ts';
import type { ElementReads } from '../reads/element-reads.ts';
import { readBeforeWrite } from '../reads/read-before-write.ts';
import { BatchedWrites } from './batched-writes.ts';
import { QuorumWrite, startSecondRound } from './quorum-write.ts';
import { Replication } from './replication.ts';
import type { QuorumWriteDeps, SharedWriteState, WritePlan } from './write-plan.ts';

export interface WriteQuorumOptions {
  readonly w: number;
  readonly r: number;
  /** Start of the request timeout on the monotonic clock. Defaults to now. */
  readonly sinceMs?: number;
}

export class WriteCoordinator {
  readonly #tools: SharedWriteState;

  /** `txnLocks` are the slot locks held by transactions. */
  constructor(
    deps: QuorumWriteDeps,
    reads: DigestReads,
    elements: ElementReads,
    txnLocks: SlotLocks,
  ) {
    this.#tools = {
      txnLocks,
      elements,
      deps,
      reads: new BatchedReads((recordKey, r) =>
        readBeforeWrite(deps, recordKey, r, (most) => reads.readForWrite(recordKey, most)),
      ),
      waits: new RingReadiness(deps),
      unexecuted: new UnexecutedWrites(),
      batchedWrites: new BatchedWrites(deps),
    };
  }

  /**
   * Fast path for a plain SET of a cached record. `value` is borrowed for the call. Returns
   * undefined if the caller must use `update` instead.
   */
  overwrite(
    recordKey: RecordKey,
    value: BlindSet,
    w: number,
  ): MaybePromise<UpdateResult> | undefined {
    const { deps, waits, batchedWrites, txnLocks, unexecuted } = this.#tools;
    const { ring, replica, system, decisions } = deps;
    if (!txnLocks.noneLocked || waits.mustWait(recordKey, w) || ring.isDisputed) return undefined;
    // Do not overtake an earlier write to the key that is still waiting.
    if (!ring.isOwner(recordKey.slot) || unexecuted.has(recordKey)) return undefined;
    const written = replica.overwrite(recordKey, value);
    if (written === undefined) return undefined;
    const startedAtMs = system.clock.monotonicMs();
    const { row } = written;
    const needs = { w, reportUnseen: true, onBehalfOf: ring.self };
    const delivery =
      batchedWrites.start(recordKey, encodedRecordInRow(row), needs) ??
      Replication.start(deps, recordKey, readRecord(row), needs);
    const valueBytes = value.bytes.length;
    const deadline = atDeadline(deps, valueBytes, () => delivery.expire(), startedAtMs);
    written.listen(delivery);
    const decision = decisions.begin();
    return delivery.outcome.then(
      (unseen) => {
        deadline.cancel();
        if (unseen.length === 0) {
          decision.end();
          return new BlindSetResult(row);
        }
        const first = { delivery, startedAtMs };
        const covered = startSecondRound(this.#tools, recordKey, { w, valueBytes }, first, unseen);
        const end = (): void => decision.end();
        covered.listen(end, end);
        return covered;
      },
      (error: unknown) => {
        decision.end();
        throw error;
      },
    );
  }

  /** With a `context`, replaces exactly the siblings that the client has seen. */
  update(
    recordKey: RecordKey,
    update: Update,
    { w, r, sinceMs }: WriteQuorumOptions,
    context: VersionVector | undefined,
  ): MaybePromise<UpdateResult> {
    const valueBytes = 'bytes' in update ? update.bytes.length : 0;
    const isBlind = context === undefined && isBlindSet(update);
    if (context === undefined && !isBlind) this.#refuseUnlessOwner(recordKey);
    const { replica, settings } = this.#tools.deps;
    return this.#write(recordKey, {
      w,
      valueBytes,
      sinceMs,
      context,
      execute: (current) => {
        const seen = context && replica.prunedActors.stripFromContext(recordKey, context);
        return replica.ifFits(current, executeUpdate(current, update, settings().limits, seen));
      },
      ...(isBlind && { isPlain: true }),
      ...(context === undefined && !isBlind && { r }),
    });
  }

  /** Returns the client's context plus the new write. */
  put(
    recordKey: RecordKey,
    request: PutRequest,
    { w, sinceMs }: Omit<WriteQuorumOptions, 'r'>,
  ): MaybePromise<VersionVector> {
    const { replica, settings } = this.#tools.deps;
    const written = this.#write(recordKey, {
      w,
      sinceMs,
      valueBytes: request.value?.length ?? 0,
      context: request.context,
      execute: (current) => {
        const context = replica.prunedActors.stripFromContext(recordKey, request.context);
        return executePut(current, { ...request, context }, settings().limits.siblingLimit);
      },
      alwaysReplicate: true,
    });
    return written.then(({ vv }) => vv);
  }

  /** Resolves once the writes now pending on these keys have executed. */
  settled(recordKeys: readonly RecordKey[]): MaybePromise<void> {
    return this.#tools.unexecuted.settled(recordKeys);
  }

  #write(recordKey: RecordKey, plan: WritePlan): Deferred<UpdateResult> {
    return new QuorumWrite(this.#tools, recordKey, plan).start();
  }

  #refuseUnlessOwner({ slot }: RecordKey): void {
    const { ring, counts } = this.#tools.deps;
    if (ring.isOwner(slot)) return;
    counts.writeFailures += 1;
    throw new RedisError('CLUSTERDOWN need 1 owner of the key, 0 reachable');
  }
}
