/**
 * Coordinates one write from its arrival to its reply (Dynamo 4.5). The stages are:
 *
 * 1. Check that W nodes are reachable. If not, wait for joining nodes or reject the write.
 * 2. For a read-modify-write, read the current value from a quorum.
 * 3. In a single tick, execute the write, assign its dot, start the local commit and send the
 *    record to the other owners.
 * 4. Wait for W acknowledgements.
 * 5. If an owner holds a winning sibling that a plain write has not seen, write the value again to
 *    supersede it, so that the later of two SETs wins despite clock skew.
 *
 * The client gets a reply by the deadline. A write that has not been sent by then is never sent.
 */
import { assert } from '../../../base/assert.ts';
import { NotCoordinator, RedisError, StoreError } from '../../../base/errors.ts';
import { Deferred, type MaybePromise, runWithCallbacks } from '../../../base/maybe-promise.ts';
import type { OperationCohort } from '../../../cluster/leadership/in-flight.ts';
import { msToClockTicks } from '../../../model/causal/hybrid-clock.ts';
import { mergeRecords, type Record, type Sibling } from '../../../model/causal/record.ts';
import { encodeRecord, recordBytes } from '../../../model/causal/record-codec.ts';
import { haveSameWinner } from '../../../model/causal/visibility.ts';
import type { CurrentRecord } from '../../../storage/records/current-record.ts';
import type { RecordKey } from '../../../storage/records/record-key.ts';
import type { MutationResult } from '../../../storage/replica/replica.ts';
import type { UpdateResult } from '../common/coordinator.ts';
import { atDeadline } from '../common/deadlines.ts';
import type { WaitDeadline } from '../common/ring-readiness.ts';
import { executeSecondRound } from '../common/update-core.ts';
import type { QuorumRecord } from '../reads/digest-reads.ts';
import { maxBatchedRecordBytes } from './batched-writes.ts';
import { WritePrerequisites } from './prerequisites.ts';
import { Replication, type ReplicationHandle } from './replication.ts';
import type { QuorumWriteDeps, SharedWriteState, WritePlan } from './write-plan.ts';

/** The state that a plain write carries into its second round. */
export interface FirstRound {
  readonly delivery: ReplicationHandle;
  /** Start time on the monotonic clock. */
  readonly startedAtMs: number;
}

interface Executed {
  readonly result: UpdateResult;
  /** Undefined if nothing was written. */
  readonly delivery: ReplicationHandle | undefined;
}

export class QuorumWrite implements WaitDeadline {
  isExpired = false;
  expired: Deferred<void> | undefined;
  readonly #tools: SharedWriteState;
  readonly #recordKey: RecordKey;
  readonly #plan: WritePlan;
  readonly #isFirstRound: boolean;
  /** The time from which the request timeout counts. */
  readonly #startedAtMs: number;
  /** When this node started the write, possibly after waiting to become the coordinator. */
  readonly #startedLocallyAtMs: number;
  /** The most recent replication of this write. */
  #delivery: ReplicationHandle | undefined;
  /** The siblings on which the reply is based, if the write changed nothing. */
  #untouched: readonly Sibling[] = [];
  readonly #decision: OperationCohort;
  /** The layout version under which the write was routed to this node. */
  readonly #layout: number;
  /**
   * The owner on whose behalf this node stores the write under `#layout`. Its earlier writes to the
   * key are in that copy.
   */
  readonly #share: number;
  /** Resolves once the write has executed. */
  readonly #undecided = new Deferred<void>();
  readonly #prerequisites: WritePrerequisites;
  /** The error reply of the command, if it produced one. */
  #refusal: RedisError | undefined;

  constructor(tools: SharedWriteState, recordKey: RecordKey, plan: WritePlan, first?: FirstRound) {
    this.#tools = tools;
    this.#recordKey = recordKey;
    this.#plan = plan;
    this.#isFirstRound = first === undefined;
    this.#startedLocallyAtMs = tools.deps.system.clock.monotonicMs();
    this.#startedAtMs = first?.startedAtMs ?? plan.sinceMs ?? this.#startedLocallyAtMs;
    this.#delivery = first?.delivery;
    this.#decision = tools.deps.decisions.begin();
    this.#layout = tools.deps.ring.oldest;
    this.#share = shareOf(tools.deps, recordKey);
    this.#prerequisites = new WritePrerequisites(tools, recordKey, plan, this.#undecided);
  }

  start(): Deferred<UpdateResult> {
    const answer = new Deferred<UpdateResult>();
    const expire = (): void => {
      this.isExpired = true;
      this.expired?.resolve();
      answer.reject(this.#lateness());
    };
    const deadline = atDeadline(this.#tools.deps, this.#plan.valueBytes, expire, this.#startedAtMs);
    runWithCallbacks(
      () => this.#run(),
      (result) => {
        this.#decision.end();
        deadline.cancel();
        answer.resolve(result);
      },
      (error) => {
        this.#decision.end();
        deadline.cancel();
        // The first round was already sent, so a failure of the second leaves the outcome
        // uncertain.
        const isSent = !this.#isFirstRound && isRefusal(error);
        answer.reject(isSent ? this.#lateness() : error);
      },
    );
    return answer;
  }

  async #run(): Promise<UpdateResult> {
    const { result, delivery } = await this.#decided();
    const unseen = (await delivery?.outcome) ?? [];
    if (this.#untouched.length > 0)
      await this.#tools.deps.expiries.waitUntilUnambiguous(this.#untouched);
    if (this.#refusal !== undefined) throw this.#refusal;
    if (delivery === undefined || unseen.length === 0 || this.isExpired) return result;
    const first = { delivery, startedAtMs: this.#startedAtMs };
    return startSecondRound(this.#tools, this.#recordKey, this.#plan, first, unseen);
  }

  #decided(): MaybePromise<Executed> {
    const { txnLocks } = this.#tools;
    if (txnLocks.noneLocked) return this.#decideInTurn();
    return txnLocks.whenUnlocked(this.#recordKey.slot, () => this.#decideInTurn());
  }

  /**
   * Registers the write as pending, so that a transaction that locks the key waits until it has
   * executed.
   */
  async #decideInTurn(): Promise<Executed> {
    const { unexecuted } = this.#tools;
    unexecuted.begin(this.#recordKey, this.#undecided);
    try {
      await this.#reachable();
      return await this.#decideOn(await this.#known());
    } finally {
      unexecuted.end(this.#recordKey, this.#undecided);
    }
  }

  #reachable(): MaybePromise<void> {
    // A second round cannot be rejected, because the value has already been written.
    if (!this.#isFirstRound) return undefined;
    return this.#tools.waits.untilReady(this.#recordKey, this.#plan.w, this.#layout, this);
  }

  /** Performs the quorum read. Returns undefined if the write does not need one. */
  async #known(): Promise<QuorumRecord | undefined> {
    const { r } = this.#plan;
    if (r === undefined) return undefined;
    const { reads, deps } = this.#tools;
    const { flushed } = deps.replica;
    const known = await reads.join(this.#recordKey, r);
    // Read again if a flush has invalidated the result.
    return deps.replica.flushed === flushed ? known : this.#known();
  }

  async #decideOn(known: QuorumRecord | undefined): Promise<Executed> {
    const elsewhere = known === undefined ? (this.#plan.remoteRecords ?? []) : [known.record];
    const decide: WritePlan['execute'] = (current) => {
      this.#prerequisites.check(current, elsewhere, this.#share === this.#tools.deps.ring.self);
      return known === undefined
        ? this.#plan.execute(current)
        : this.#decideOnKnown(current, known);
    };
    try {
      return await this.#decide(decide);
    } catch (error) {
      await this.#prerequisites.supply(error, elsewhere);
      return this.#decideOn(known);
    }
  }

  /**
   * Executes against the merge of the local record and the quorum read. Even a no-op or an error
   * reveals the current value to the client, so a value that is not fully replicated is written
   * back before the reply.
   */
  #decideOnKnown(current: CurrentRecord, known: QuorumRecord): MutationResult<UpdateResult> {
    const { replica } = this.#tools.deps;
    const all = mergedWith(current, replica.prunedActors.strip(this.#recordKey, known.record));
    const decision = this.#answered(all);
    if (decision.record !== undefined) return decision;
    this.#untouched = all.record.siblings;
    const isHeld = known.isReplicated && haveSameWinner(all.record, known.record);
    return isHeld ? decision : { record: all.record, result: decision.result };
  }

  #answered(all: CurrentRecord): MutationResult<UpdateResult> {
    try {
      return this.#plan.execute(all);
    } catch (error) {
      if (!(error instanceof RedisError)) throw error;
      this.#refusal = error;
      return { result: { applied: false, before: undefined, after: undefined, vv: all.vv } };
    }
  }

  /**
   * True if this node has stepped down or stalled, so another node may have executed this write or
   * later ones.
   */
  #isVoid(): boolean {
    const { leadership } = this.#tools.deps;
    const hasSteppedDown = leadership.lostLeadershipSince(this.#startedLocallyAtMs);
    return hasSteppedDown || leadership.stalledSince(this.#startedAtMs);
  }

  /**
   * Resolves in the tick in which the write executes. If nothing is replicated, resolves once the
   * state that it read is committed.
   */
  #decide(decide: WritePlan['execute']): Deferred<Executed> {
    const decided = new Deferred<Executed>();
    let delivery: ReplicationHandle | undefined;
    const decideAndSend = (current: CurrentRecord): MutationResult<UpdateResult> => {
      if (this.isExpired)
        throw new RedisError('CLUSTERDOWN the write timed out before it was executed');
      if (this.#isVoid()) throw new NotCoordinator();
      const { record, result } = decide(current);
      const sent = record ?? (this.#plan.alwaysReplicate ? current.record : undefined);
      if (sent !== undefined) {
        delivery = this.#send(sent);
        decided.resolve({ result, delivery });
      }
      return record === undefined || record === current.record ? { result } : { record, result };
    };
    runWithCallbacks(
      () => this.#commit(decideAndSend),
      (result) => {
        delivery?.resolve();
        decided.resolve({ result, delivery });
      },
      (error) => {
        delivery?.reject(error);
        decided.reject(error);
      },
    );
    return decided;
  }

  /** Updates the local record or, on a fallback, the hint for an unavailable owner. */
  #commit(decide: WritePlan['execute']): MaybePromise<UpdateResult> {
    const { replica, hints, ring } = this.#tools.deps;
    const { isPlain, r } = this.#plan;
    const share = this.#share;
    if (share !== ring.self)
      return hints.coordinate(ring.idBytesOf(share), this.#recordKey, decide);
    const replacesDamaged = isPlain === true || r !== undefined;
    return replica.mutate(this.#recordKey, decide, replacesDamaged ? 'overwrite' : 'change');
  }

  #send(record: Record): ReplicationHandle {
    const { deps, batchedWrites } = this.#tools;
    const { w, isPlain = false } = this.#plan;
    const needs = { w, reportUnseen: isPlain, onBehalfOf: this.#share };
    const bundled =
      recordBytes(record) <= maxBatchedRecordBytes
        ? batchedWrites.start(this.#recordKey, encodeRecord(record), needs)
        : undefined;
    this.#delivery = bundled ?? Replication.start(deps, this.#recordKey, record, needs);
    return this.#delivery;
  }

  /** Returns the error for the client when the deadline has passed. */
  #lateness(): RedisError {
    if (this.#delivery !== undefined) {
      this.#delivery.expire();
      return this.#delivery.uncertainError;
    }
    this.#tools.deps.counts.writeFailures += 1;
    return new RedisError(`CLUSTERDOWN need ${this.#plan.w} replicas, 0 reachable in time`);
  }
}

/**
 * Writes the value of a plain write again, superseding the winning siblings that it had not seen.
 * `unseen` holds the records that the owners returned.
 */
export function startSecondRound(
  tools: SharedWriteState,
  recordKey: RecordKey,
  { w, valueBytes }: Pick<WritePlan, 'w' | 'valueBytes'>,
  first: FirstRound,
  unseen: readonly Record[],
): Deferred<UpdateResult> {
  const [sibling] = first.delivery.record.siblings;
  assert(sibling !== undefined, 'a plain write must have a value');
  tools.deps.counts.secondRounds += 1;
  const apart = msToClockTicks(tools.deps.expiries.skewMs());
  const execute = (current: CurrentRecord) => {
    const held = unseen.map((record) => tools.deps.replica.prunedActors.strip(recordKey, record));
    return executeSecondRound(current, sibling, held, apart);
  };
  const plan = { w, valueBytes, execute, alwaysReplicate: true, remoteRecords: unseen };
  return new QuorumWrite(tools, recordKey, plan, first).start();
}

function isRefusal(error: unknown): boolean {
  return error instanceof RedisError || error instanceof StoreError;
}

/**
 * Returns the owner on whose behalf this node stores a write: itself or, on a fallback, the first
 * owner that is down.
 */
function shareOf({ ring }: QuorumWriteDeps, { slot }: RecordKey): number {
  if (ring.isOwner(slot)) return ring.self;
  const owners = ring.ownersOf(slot);
  const share = owners.find((owner) => ring.isDown(owner)) ?? owners[0];
  assert(share !== undefined, 'every partition must have an owner');
  return share;
}

/** Merges the result of a quorum read into the local state. */
function mergedWith(current: CurrentRecord, known: Record): CurrentRecord {
  const record = mergeRecords(current.record, known);
  return {
    nowMs: current.nowMs,
    vv: record.vv,
    record,
    elements: current.elements,
    issue: (context) => current.issue(context),
  };
}
