/**
 * Commits ring transactions to local storage and replicates them to all owners of their keys.
 * Readers wait until W nodes hold the data that they return.
 */

import { mapDefined } from '../../base/arrays.ts';
import { RedisError } from '../../base/errors.ts';
import { heartbeatMinItems } from '../../base/heartbeat-thresholds.ts';
import {
  andThen,
  Deferred,
  type MaybePromise,
  noop,
  runWithCallbacks,
} from '../../base/maybe-promise.ts';
import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import { decodeRecord, encodeRecord } from '../../model/causal/record-codec.ts';
import { isSameSet } from '../../model/ring/preference-list.ts';
import type { Store } from '../../storage/engine/store.ts';
import type { CommitWaiter } from '../../storage/engine/write-batch.ts';
import { type RecordKey, topLevelKeyId } from '../../storage/records/record-key.ts';
import type { StagedRecord } from '../../storage/replica/staged-record.ts';
import { headerForWrite } from '../coordinator/common/message-header.ts';
import { tooFewReplicasError, uncertainWriteError } from '../coordinator/common/quorum-errors.ts';
import { RingReadiness } from '../coordinator/common/ring-readiness.ts';
import { sendFlush } from '../coordinator/ring-flush.ts';
import { Replication } from '../coordinator/writes/replication.ts';
import type { QuorumWriteDeps } from '../coordinator/writes/write-plan.ts';
import { allowsSloppyQuorum } from './sloppy-quorum.ts';
import type { PopRecipient, TransactionOptions, UnackedPop } from './transaction.ts';
import { transactionTimeoutError } from './transaction-deadline.ts';
import { TransactionReplication } from './transaction-replication.ts';
import type { TransactionOutcome } from './transaction-runner.ts';
import type { UnackedPops } from './unacked-pops.ts';

/** The state of one transaction from its arrival to its reply. */
export interface TransactionRequestState {
  /** Arrival time on the monotonic clock. */
  readonly sinceMs: number;
  /** Resolves on timeout. Writes that have not been sent by then are never sent. */
  readonly timedOut: Deferred<void>;
  delivery: { readonly uncertainError: RedisError } | undefined;
  readonly recipient: PopRecipient | undefined;
  /** The elements that the transaction popped for its client. */
  pop?: UnackedPop | undefined;
}

export interface TransactionCommitterDeps extends QuorumWriteDeps {
  readonly newestTimestamp: () => Timestamp;
  readonly store: Store;
}

interface CommitOptions {
  readonly leaseId: number;
  readonly needs: TransactionOptions;
  readonly request: TransactionRequestState;
}

/** A record that the transaction read and that may not have reached W nodes yet. */
interface UnreplicatedRead {
  readonly staged: StagedRecord;
  /** The encoded record. */
  readonly bytes: Buffer;
}

/** Thrown when W cannot be reached until a newly joined node is up. */
export const newMemberNotReadyError = new RedisError(
  'CLUSTERDOWN a new member has not come up yet',
);

const overtaken = 'UNCERTAIN this node stalled; the write may have been applied after later writes';

export class TransactionCommitter {
  readonly #deps: TransactionCommitterDeps;
  readonly #waits: RingReadiness;
  readonly #unackedPops: Pick<UnackedPops, 'trackCoordinated'>;
  /** The latest in-flight replication of element writes, by the id of their collection. */
  readonly #deliveries = new Map<string, Deferred<void>>();
  /** The unsent replication batch, which later transactions in this tick may join. */
  #unsent: TransactionReplication | undefined;

  constructor(deps: TransactionCommitterDeps, unackedPops: Pick<UnackedPops, 'trackCoordinated'>) {
    this.#deps = deps;
    this.#waits = new RingReadiness(deps);
    this.#unackedPops = unackedPops;
  }

  /** Runs a callback that executes and commits transactions, then sends their writes. */
  batch<T>(turn: () => T): T {
    try {
      return turn();
    } finally {
      this.#send();
    }
  }

  /**
   * Sends the open batch. Must precede any other record message, so that none overtakes earlier
   * transactions.
   */
  #send(): void {
    const unsent = this.#unsent;
    this.#unsent = undefined;
    unsent?.start();
  }

  /**
   * Must be called inside `batch`. Resolves once no later read can return older data than this
   * transaction saw.
   */
  commit(outcome: TransactionOutcome, terms: CommitOptions): MaybePromise<void> {
    const { changed, stagedRecords, flushes } = outcome;
    // Copy the records now, because the commit may reuse the memory of the rows that were read.
    const unheld = stagedRecords
      .filter(({ readUnreplicatedWrite }) => readUnreplicatedWrite)
      .map((staged) => ({ staged, bytes: encodeRecord(staged.record) }));
    const [first] = changed;
    this.#refuseUnlessPossible(changed, terms.needs);
    this.#deps.replica.staging.requireSpaceFor(changed);
    const write = () => ({
      flushed: this.#flush(flushes, terms.request),
      done:
        first === undefined ? this.#answerable(stagedRecords) : this.#store(first, outcome, terms),
    });
    const { flushed, done } = flushes.size === 0 ? write() : this.#deps.store.atomically(write);
    const held = outcome.failsOnStall ? this.#unlessOvertaken(done, terms.request) : done;
    if (unheld.length + flushed.length === 0) return held;
    const spread = unheld.map((read) => this.#spread(read));
    return Promise.all([held, ...flushed, ...spread]).then(noop);
  }

  /**
   * Fails if this node stalled, which can happen during execution or before the writes are sent.
   */
  #unlessOvertaken(
    done: MaybePromise<void>,
    { sinceMs }: TransactionRequestState,
  ): MaybePromise<void> {
    return andThen(done, () => {
      if (this.#deps.leadership.stalledSince(sinceMs)) throw new RedisError(overtaken);
    });
  }

  /** Sends the transaction's flushes to all members, ahead of the writes that followed them. */
  #flush(
    flushes: TransactionOutcome['flushes'],
    request: TransactionRequestState,
  ): readonly MaybePromise<void>[] {
    if (flushes.size === 0) return [];
    this.#send();
    request.delivery = { uncertainError: uncertainWriteError(0, this.#deps.ring.active.length) };
    return [...new Set(flushes.values())].map((timestamp) => {
      const dbs = [...flushes.keys()].filter((db) => flushes.get(db) === timestamp);
      return sendFlush(this.#deps, { dbs, timestamp });
    });
  }

  /** Throws if W is unreachable. Must be called before anything is written or sent. */
  #refuseUnlessPossible(changed: TransactionOutcome['changed'], needs: TransactionOptions): void {
    const { ring, counts } = this.#deps;
    let checkedSlot = -1;
    let isHintable: boolean | undefined;
    for (const { recordKey } of changed) {
      if (recordKey.slot === checkedSlot) continue;
      checkedSlot = recordKey.slot;
      const owners = ring.ownersOf(recordKey.slot);
      const wanted = this.#wantedFor(recordKey, needs.w);
      const needed = Math.min(wanted, owners.length);
      const reachable = ring.countWritable(owners);
      if (reachable >= needed && this.#isAtRest(owners)) continue;
      isHintable ??= allowsSloppyQuorum(this.#deps, changed, needs);
      if (reachable < needed && !isHintable) {
        counts.writeFailures += 1;
        throw tooFewReplicasError(needed, reachable);
      }
      if (this.#waits.mustWait(recordKey, wanted)) throw newMemberNotReadyError;
    }
  }

  #wantedFor({ db }: RecordKey, w: number | undefined): number {
    return w ?? this.#deps.settings().quorum(db).configuredW;
  }

  #isAtRest(owners: readonly number[]): boolean {
    const { ring } = this.#deps;
    return ring.layouts.length === 1 && owners.includes(ring.self);
  }

  /**
   * Writes a record that the transaction read back to its owners. Resolves once W nodes hold it.
   */
  #spread(read: UnreplicatedRead): MaybePromise<unknown> {
    const { ring, replica, settings, unreplicated } = this.#deps;
    const { staged, bytes } = read;
    const { recordKey } = staged;
    this.#send();
    const replication = unreplicated.pendingFor(recordKey);
    if (replication !== undefined) {
      const again = (): MaybePromise<unknown> => this.#spread(read);
      return replication.then(again, again);
    }
    const needs = {
      w: settings().quorum(recordKey.db).configuredW,
      reportUnseen: false,
      onBehalfOf: ring.self,
    };
    const delivery = Replication.start(this.#deps, recordKey, decodeRecord(bytes), needs);
    listenTo(replica.staging.committed([staged]), delivery);
    return delivery.outcome;
  }

  /** Commits the changes locally and replicates them to the other owners. */
  #store(
    first: StagedRecord,
    { changed, flushes, popped }: TransactionOutcome,
    terms: CommitOptions,
  ): MaybePromise<void> {
    const { leaseId, needs, request } = terms;
    const { ring, replica } = this.#deps;
    const wanted = this.#wantedFor(first.recordKey, needs.w);
    const records = changed.map(({ recordKey, record }, at) => {
      if (at >= heartbeatMinItems) this.#deps.leadership.heartbeat();
      return { header: headerForWrite(this.#deps, recordKey), record: encodeRecord(record) };
    });
    const owners = ring.ownersOf(first.recordKey.slot);
    const areTogether = changed.every(({ recordKey: { slot } }) =>
      isSameSet(ring.ownersOf(slot), owners),
    );
    const isTaker = popped.length > 0 && flushes.size === 0;
    const tracksPop = isTaker && request.recipient && ring.allSupport('unacked-pops');
    if (tracksPop && this.#comesTooLate(request)) throw transactionTimeoutError();
    const pop = tracksPop ? this.#unackedPops.trackCoordinated(popped) : undefined;
    request.pop = pop?.sent;
    if (!areTogether || !this.#isAtRest(owners)) return this.#commitApart(changed, wanted, terms);
    const plan = { leaseId, owners, w: wanted };
    const share = {
      records,
      pop,
      allowsHints: () => allowsSloppyQuorum(this.#deps, changed, needs),
    };
    if (this.#unsent?.canAdd(plan, share) === false) this.#send();
    const delivery = this.#unsent ?? new TransactionReplication(this.#deps, plan);
    this.#unsent = delivery;
    request.delivery = delivery;
    delivery.add(share);
    this.#note(changed, delivery.outcome);
    listenTo(replica.staging.commit(changed), delivery);
    return delivery.outcome;
  }

  /**
   * True if a forwarded pop has exceeded the request timeout. The forwarding node would discard the
   * reply.
   */
  #comesTooLate({ recipient, sinceMs }: TransactionRequestState): boolean {
    const { settings, system } = this.#deps;
    if (recipient?.isRemote !== true) return false;
    return system.clock.monotonicMs() - sinceMs > settings().timeoutMs;
  }

  /** Tracks the replication, so that readers of these keys wait until W nodes hold the changes. */
  #note(changed: TransactionOutcome['changed'], outcome: Deferred<void>): void {
    if (changed.length > 1) {
      const keys = new Set(changed.map(({ recordKey }) => topLevelKeyId(recordKey)));
      if (keys.size > 1) this.#deps.unreplicated.track(keys, outcome);
    }
    for (const { recordKey } of changed) {
      if (!recordKey.isElement) continue;
      const id = topLevelKeyId(recordKey);
      if (this.#deliveries.get(id) === outcome) continue;
      this.#deliveries.set(id, outcome);
      const end = (): void => {
        if (this.#deliveries.get(id) === outcome) this.#deliveries.delete(id);
      };
      outcome.listen(end, end);
    }
  }

  #answerable(stagedRecords: TransactionOutcome['stagedRecords']): MaybePromise<void> {
    const committed = this.#deps.replica.staging.committed(stagedRecords);
    if (this.#deliveries.size === 0) return committed;
    const open = mapDefined(stagedRecords, ({ recordKey }) => this.#deliveries.get(recordKey.id));
    if (open.length === 0) return committed;
    const held = open.map((outcome) => outcome.then(undefined, noop));
    return Promise.all([committed, ...held]).then(noop);
  }

  /**
   * Replicates record by record, during a layout change or when the keys have different owners. Any
   * pop is then tracked and persisted on this node only.
   */
  #commitApart(
    changed: TransactionOutcome['changed'],
    w: number,
    terms: CommitOptions,
  ): MaybePromise<void> {
    const { ring, replica } = this.#deps;
    const { request } = terms;
    // Allow hints during a layout change, because the new owners may not be up yet.
    const isStrict =
      ring.layouts.length === 1 && !allowsSloppyQuorum(this.#deps, changed, terms.needs);
    const needs = { w, reportUnseen: false, onBehalfOf: ring.self, isStrict };
    this.#send();
    const deliveries = changed.map(({ recordKey, record }) =>
      Replication.start(this.#deps, recordKey, record, needs),
    );
    request.delivery = deliveries[0];
    const outcome = new Deferred<void>();
    const outcomes = deliveries.map((delivery) => delivery.outcome);
    outcome.resolveWith(() => Promise.all(outcomes).then(noop));
    this.#note(changed, outcome);
    const stored = replica.staging.commit(changed);
    for (const delivery of deliveries) listenTo(stored, delivery);
    return outcome;
  }
}

function listenTo(stored: MaybePromise<void>, delivery: CommitWaiter): void {
  runWithCallbacks(
    () => stored,
    () => delivery.resolve(),
    (error) => delivery.reject(error),
  );
}
