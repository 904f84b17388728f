/**
 * Takes part in the cross-group transactions of other nodes. It executes their logs on keys that it
 * has leased to them, and returns the rows without storing them.
 *
 * Invariant: when the lease ends, this node either holds every row that may have been committed, or
 * starts a new epoch, because those rows carry its dots (rule: actor lifetime).
 */

import { emptyBytes, pooledCopy } from '../../../base/bytes.ts';
import { NotCoordinator } from '../../../base/errors.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { andThen, awaitAll, isPromise } from '../../../base/maybe-promise.ts';
import type { System, Timer } from '../../../base/runtime/interfaces.ts';
import { sleepFor } from '../../../base/runtime/interfaces.ts';
import type { RingView } from '../../../cluster/leadership/ring-view.ts';
import type { PeerRequest } from '../../../cluster/transport/transport.ts';
import type { Timestamp } from '../../../model/causal/hybrid-clock.ts';
import type { KeyLocator } from '../../../storage/records/record-key.ts';
import type { StagedRow } from '../../../storage/replica/record-store.ts';
import type { Replica } from '../../../storage/replica/replica.ts';
import type { GrantedLease, LeaseGrantor, LeaseUse } from '../../locks/lease-grantor.ts';
import { quorumPolicy, soleWriterPolicy } from '../../operations/quorum-policy.ts';
import type { OperationSettings } from '../../quorum/deps.ts';
import type { LogOutcome } from '../../transactions/remote-logs.ts';
import { StepCache } from '../../transactions/step-cache.ts';
import type { RunOperation } from '../../transactions/transaction.ts';
import type { BatchOwner, LockListener } from '../requests/batch.ts';
import { Batch, nextBatchSize } from '../requests/batch.ts';
import type { Submitter, WriteRequest } from '../requests/write-request.ts';
import type { ShippedLog, ShippedLogs } from './participant-messages.ts';
import { decodeShippedLogs, encodeLogOutcomes } from './participant-messages.ts';
import type { ParticipantDeps } from './participant-request.ts';
import { ParticipantRequest } from './participant-request.ts';

export interface ParticipantServiceDeps {
  readonly locator: KeyLocator;
  readonly replica: Replica;
  readonly ring: RingView;
  readonly settings: () => OperationSettings;
  readonly system: System;
}

/** The lease holds the locks, so this service forms the batches. */
type Pipeline = Submitter & LockListener;

/** Delays between checks for a commit that may still be on its way. */
const arrivalDelaysMs = [1, 2, 5, 10, 20, 50, 100];

/** The random choices of a transaction's scripts, by key. They must survive a new lease. */
interface Choices {
  readonly steps: Map<string, StepCache>;
  expiry: Timer | undefined;
}

export class ParticipantService {
  readonly #deps: ParticipantServiceDeps;
  readonly #grantor: Pick<LeaseGrantor, 'find'>;
  readonly #pipeline: Pipeline;
  readonly #requestDeps: ParticipantDeps;
  readonly #choices = new Map<number, Choices>();

  constructor(
    deps: ParticipantServiceDeps,
    grantor: Pick<LeaseGrantor, 'find'>,
    pipeline: Pipeline,
    runOperation: RunOperation,
  ) {
    this.#deps = deps;
    this.#grantor = grantor;
    this.#pipeline = pipeline;
    this.#requestDeps = { locator: deps.locator, replica: deps.replica, runOperation };
  }

  handle({ from, body }: PeerRequest): MaybePromise<Buffer> {
    const { replica, ring } = this.#deps;
    const shipped = decodeShippedLogs(pooledCopy(body));
    if (shipped.logs.length === 0) return emptyBytes;
    const lease = this.#grantor.find(from, shipped.leaseId);
    const isLeased = ({ recordKey: { slot } }: ShippedLog): boolean =>
      lease?.slots.has(slot) === true && ring.isOwner(slot);
    if (lease === undefined || !shipped.logs.every(isLeased)) throw new NotCoordinator();
    const participation = this.#join(lease, shipped);
    const { steps } = this.#choicesOf(shipped.transactionId);
    const { schedule, startedAt } = participation;
    const requests = shipped.logs.map((log) => {
      const { id } = log.recordKey;
      const own = steps.get(id) ?? new StepCache();
      steps.set(id, own);
      const options = { r: shipped.r, steps: own, schedule, startedAt };
      const request = new ParticipantRequest(this.#requestDeps, log, options);
      request.policy = shipped.isStrict ? soleWriterPolicy : quorumPolicy(false, 'nowhere');
      request.isCurrent = participation.current.has(id);
      return request;
    });
    const results = participation.start(() =>
      awaitAll(requests, (request) => this.#pipeline.submit(request)),
    );
    return andThen(results, () => {
      if (participation.hasEnded) throw new NotCoordinator();
      const outcomes = requests.map((request) => participation.record(request));
      return encodeLogOutcomes(outcomes, replica.rows.heartbeat);
    });
  }

  #join(lease: GrantedLease, { nowMs, transactionId }: ShippedLogs): Participation {
    if (lease.use instanceof Participation) return lease.use;
    const participation = new Participation(this.#deps, this.#pipeline, nowMs, (isCommitted) =>
      this.#releaseChoices(transactionId, isCommitted),
    );
    lease.use = participation;
    return participation;
  }

  #choicesOf(transactionId: number): Choices {
    const choices = this.#choices.get(transactionId) ?? { steps: new Map(), expiry: undefined };
    choices.expiry?.cancel();
    this.#choices.set(transactionId, choices);
    return choices;
  }

  #releaseChoices(transactionId: number, isCommitted: boolean): void {
    const { settings, system } = this.#deps;
    const choices = this.#choices.get(transactionId);
    if (choices === undefined) return;
    for (const [id, steps] of choices.steps)
      if (isCommitted || steps.isEmpty) choices.steps.delete(id);
    const forget = (): void => void this.#choices.delete(transactionId);
    if (choices.steps.size === 0) forget();
    else choices.expiry = system.timers.after(settings().timeoutMs, forget);
  }
}

/** The work that this node does under one lease. */
class Participation implements BatchOwner, LeaseUse {
  /** The keys whose local copy has been found equal to a quorum's, by key id. */
  readonly current = new Set<string>();
  /** See `ParticipantOptions`. */
  readonly startedAt = new Map<string, Timestamp>();
  hasEnded = false;
  readonly #deps: ParticipantServiceDeps;
  readonly #pipeline: Pipeline;
  readonly #nowMs: number;
  readonly #onEnd: (isCommitted: boolean) => void;
  /** The rows of each key's latest outcome. */
  readonly #rows = new Map<string, readonly StagedRow[]>();
  #waiting: WriteRequest[] = [];
  #isBusy = false;
  /** Every batch loads all its keys, so it should not hold many more than fit into its time slice. */
  #maxBatchSize = Number.POSITIVE_INFINITY;

  constructor(
    deps: ParticipantServiceDeps,
    pipeline: Pipeline,
    nowMs: number,
    onEnd: (isCommitted: boolean) => void,
  ) {
    this.#deps = deps;
    this.#pipeline = pipeline;
    this.#nowMs = nowMs;
    this.#onEnd = onEnd;
  }

  /** Lets the requests that `submit` makes share a load. */
  start<T>(submit: () => T): T {
    const wasBusy = this.#isBusy;
    this.#isBusy = true;
    const result = submit();
    if (!wasBusy) this.#runNext();
    return result;
  }

  readonly schedule = (request: WriteRequest): void => {
    this.#waiting.push(request);
    if (!this.#isBusy) this.#runNext();
  };

  record({ recordKeys, outcome, isCurrent }: ParticipantRequest): LogOutcome {
    const id = recordKeys[0]?.id ?? '';
    if (outcome === undefined) throw new NotCoordinator();
    if (isCurrent) this.current.add(id);
    this.#rows.set(id, outcome.rows);
    return outcome;
  }

  onBatchDone({ deferred = [], requests, resumeAfter }: Batch): void {
    const executed = requests.length - deferred.length;
    const isSliced = executed > 0 && deferred.length > 0;
    this.#maxBatchSize = isSliced ? executed : 2 * this.#maxBatchSize;
    if (deferred.length > 0) this.#waiting = [...deferred, ...this.#waiting];
    if (this.#waiting.length === 0) this.#isBusy = false;
    else if (isPromise(resumeAfter)) void resumeAfter.then(this.#runNext);
    else this.#deps.system.timers.soon(this.#runNext);
  }

  readonly #runNext = (): void => {
    if (this.hasEnded)
      for (const request of this.#waiting.splice(0)) request.fail(new NotCoordinator());
    this.#isBusy = this.#waiting.length > 0;
    if (!this.#isBusy) return;
    const size = Math.min(nextBatchSize(this.#waiting), this.#maxBatchSize);
    const batch = new Batch(this.#waiting.splice(0, size), this);
    batch.beganAtMs = this.#deps.system.clock.monotonicMs();
    batch.nowMs = this.#nowMs;
    this.#pipeline.onLocked(batch);
  };

  end(mayBeCommitted: boolean, isAbandoned: boolean): MaybePromise<void> {
    this.hasEnded = true;
    this.#onEnd(mayBeCommitted);
    const rows = mayBeCommitted ? [...this.#rows.values()].flat() : [];
    return rows.length === 0
      ? undefined
      : this.#awaitRows(rows, isAbandoned ? [] : arrivalDelaysMs);
  }

  async #awaitRows(rows: readonly StagedRow[], delaysMs: readonly number[]): Promise<void> {
    const { replica, system } = this.#deps;
    const haveArrived = (): Promise<boolean> =>
      Promise.resolve()
        .then(() => replica.staging.adopt(rows))
        .catch(() => false);
    for (const delayMs of delaysMs) {
      if (await haveArrived()) return;
      await sleepFor(system.timers, delayMs);
    }
    if (!(await haveArrived())) replica.actors.renew();
  }
}
