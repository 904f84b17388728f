/**
 * Transactions on a multi-node ring. A transaction runs on a node that owns all its keys
 * (`transaction-routing.ts`). It acquires leases from the keys' coordinators, reads a quorum, executes in a
 * single tick and releases the leases.
 */

import { fastFlatMap } from '../../base/arrays.ts';
import { NotCoordinator, RedisError } from '../../base/errors.ts';
import { Deferred, type MaybePromise } from '../../base/maybe-promise.ts';
import { sleepFor } from '../../base/runtime/interfaces.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import { combineLookupModes } from '../../storage/replica/point-lookup.ts';
import type { Coordinator, KeysCoordinator } from '../coordinator/common/coordinator.ts';
import type { KeyOwnersView } from './emptied-keys.ts';
import { type Lease, LeaseClient, type LeaseLocks } from './leases.ts';
import { QuorumLoader, type QuorumReaders } from './quorum-loader.ts';
import {
  type AttemptContext,
  type QueuedAttempt,
  RingTransaction,
  type RingTransactionDeps,
  type SharedTransactionState,
} from './ring-transaction.ts';
import { batchReadQuorum } from './sloppy-quorum.ts';
import { type ClaimSlots, SlotQueues } from './slot-queues.ts';
import { SpeculativeRuns } from './speculative-runs.ts';
import type {
  DatabaseKey,
  Transaction,
  TransactionManager,
  TransactionOptions,
} from './transaction.ts';
import { TransactionCommitter, type TransactionRequestState } from './transaction-committer.ts';
import { transactionTimeoutError } from './transaction-deadline.ts';
import { haveCommonOwner, routeTransaction } from './transaction-routing.ts';
import type { UnackedPops } from './unacked-pops.ts';

const crossSlotMessage =
  'CROSSSLOT no node owns all keys of this transaction or script; use the same {hash ' +
  'tag} in their names';

/** A lease that counts as an operation in flight until it is released. */
interface TrackedLease {
  readonly lease: Lease;
  release(): void;
}

/** Delay before a rejected lease request is retried. */
const leaseRetryMs = 20;

/**
 * The time slice in which queued transactions run back to back. It grows with the time taken to
 * lease and read the keys, which would otherwise dominate on a busy machine.
 */
const minSliceMs = 10;
const maxSliceMs = 100;
const sliceFraction = 0.25;
/**
 * Maximum number of transactions that share a quorum read. Any more would miss the time slice and
 * be prepared repeatedly.
 */
const maxBatchSize = 300;

export interface RingTransactionResources extends LeaseLocks {
  readonly unackedPops: Pick<UnackedPops, 'trackCoordinated'>;
}

export class RingTransactionManager implements TransactionManager {
  readonly #deps: RingTransactionDeps;
  readonly #loader: QuorumLoader;
  readonly #leases: LeaseClient;
  readonly #commits: TransactionCommitter;
  readonly #around: SharedTransactionState;
  readonly #turns = new SlotQueues<QueuedAttempt>((waiting, has) => this.#serveSome(waiting, has));

  constructor(
    deps: RingTransactionDeps,
    reads: QuorumReaders,
    outside: Coordinator,
    ports: RingTransactionResources,
  ) {
    this.#deps = deps;
    this.#commits = new TransactionCommitter(deps, ports.unackedPops);
    this.#loader = new QuorumLoader(deps, reads);
    const join = (waiting: QueuedAttempt): void => this.#turns.join(waiting);
    this.#around = { deps, outside, owners: createOwnersView(deps), commits: this.#commits, join };
    this.#leases = new LeaseClient(deps, ports);
  }

  nodeFor(db: number, keys: readonly Buffer[], target?: Buffer): KeysCoordinator {
    return routeTransaction(this.#deps, db, keys, target);
  }

  haveCommonOwner(keys: readonly DatabaseKey[]): boolean {
    return haveCommonOwner(this.#deps, keys);
  }

  mayRunHere(db: number, keys: readonly Buffer[]): boolean {
    const { ring, locator } = this.#deps;
    return (
      ring.allSupport('transactions') &&
      keys.every((key) => ring.isOwner(locator.locate(db, key).slot))
    );
  }

  run<T>(
    needs: TransactionOptions,
    body: (txn: Transaction) => T,
    reroute?: () => MaybePromise<T>,
  ): MaybePromise<T> {
    const txn = new RingTransaction(this.#around, needs, body, reroute);
    txn.begin();
    return txn.answer;
  }

  /**
   * Runs the next batch: up to `maxBatchSize` transactions that can share a read, or one that must
   * run alone.
   */
  #serveSome(all: readonly QueuedAttempt[], has: ClaimSlots): Promise<readonly QueuedAttempt[]> {
    const endAt = all.findIndex(({ runsAlone }, at) => runsAlone || at === maxBatchSize);
    if (endAt < 0) return this.#serve(all, has);
    const some = all.slice(0, Math.max(1, endAt));
    const failed = (error: unknown): readonly QueuedAttempt[] => {
      for (const one of some) one.fail(error);
      return [];
    };
    const left = this.#serve(some, has).catch(failed);
    return left.then((first) => [...first, ...all.slice(some.length)]);
  }

  /**
   * Runs a batch of transactions on one quorum read of all their keys. Returns the attempts that
   * did not run.
   */
  async #serve(all: readonly QueuedAttempt[], has: ClaimSlots): Promise<readonly QueuedAttempt[]> {
    const waiting = all.filter((one) => this.#ownsKeysOf(one));
    if (waiting.length === 0) return [];
    const { longWaits, system } = this.#deps;
    const { clock } = system;
    const request = combineRequestStates(waiting);
    const recordKeys = distinctKeys(waiting);
    const beganMs = clock.monotonicMs();
    const { lease, release } = await this.#take(recordKeys, request);
    has(recordKeys.map(({ slot }) => slot));
    for (const one of waiting) longWaits.recordAll('queue', one.sinceMs, () => one.slots);
    try {
      // Check ownership again: rows that move to other owners are retained only while the lease is
      // held.
      if (!this.#owns(recordKeys)) return waiting;
      const looksUp = combineLookupModes(waiting, ({ needs }) => needs.looksUp);
      const usesSummaries = waiting.every((one) => one.usesSummaries);
      const terms = {
        rOf: batchReadQuorum(this.#deps, waiting),
        looksUp,
        usesSummaries,
        lease,
        request,
      };
      const served = await this.#loader.withRecords(recordKeys, terms, (atMs, known, open) => {
        const speculative = new SpeculativeRuns(open, known);
        const nowMs = clock.monotonicMs();
        const usedMs = Math.max(minSliceMs, (nowMs - beganMs) * sliceFraction);
        const endAtMs = nowMs + Math.min(usedMs, maxSliceMs);
        const basis = { atMs, speculative, lease };
        const count = this.#commits.batch(() => this.#runUntil(endAtMs, waiting, basis));
        speculative.revert();
        return count;
      });
      return waiting.slice(served?.answer ?? 0);
    } catch (error) {
      if (waiting.length === 1 || !(error instanceof RedisError)) throw error;
      // Nothing has run yet. The unreadable key may belong to just one transaction, so retry them
      // separately.
      for (const one of waiting) one.runsAlone = true;
      return waiting;
    } finally {
      release();
    }
  }

  /** Runs transactions until `endAtMs`, but at least one. Returns the number processed. */
  #runUntil(endAtMs: number, waiting: readonly QueuedAttempt[], basis: AttemptContext): number {
    const { clock } = this.#deps.system;
    let count = 0;
    for (const one of waiting) {
      if (count > 0 && clock.monotonicMs() > endAtMs) break;
      count += 1;
      if (one.request.timedOut.pending) one.run(basis);
      else one.fail(transactionTimeoutError());
    }
    return count;
  }

  /**
   * Fails a transaction that needs keys that this node does not own, without affecting the rest of
   * its batch. If its declared keys moved while it waited, it is rerouted to a new owner.
   */
  #ownsKeysOf(waiting: QueuedAttempt): boolean {
    if (this.#owns(waiting.recordKeys)) return true;
    waiting.fail(
      this.#owns(waiting.declaredKeys) ? new RedisError(crossSlotMessage) : new NotCoordinator(),
    );
    return false;
  }

  #owns(recordKeys: readonly RecordKey[]): boolean {
    return recordKeys.every(({ slot }) => this.#deps.ring.isOwner(slot));
  }

  /**
   * Acquires a lease, retrying if a grantor fails or is not coordinating yet; nothing has executed
   * at this point. Each try counts as a separate in-flight operation, because a member acquiring
   * leadership waits for earlier operations and grants no leases meanwhile.
   */
  async #take(
    recordKeys: readonly RecordKey[],
    request: TransactionRequestState,
  ): Promise<TrackedLease> {
    const { ring, system, inFlight, decisions } = this.#deps;
    while (request.timedOut.pending) {
      // Just after a layout is retired, two nodes may both consider themselves the coordinator.
      if (ring.isDisputed) {
        await Promise.race([ring.nextChange(), request.timedOut]);
        continue;
      }
      const borrowing = inFlight.begin();
      const { oldest } = ring;
      try {
        const lease = await this.#leases.acquire(recordKeys);
        const decision = decisions.begin();
        const release = (): void => {
          lease.release();
          decision.end();
          borrowing.end();
        };
        // After a layout change, the keys may have different grantors.
        const isOfNow = ring.oldest === oldest && lease.isValid();
        if (request.timedOut.pending && isOfNow) return { lease, release };
        release();
      } catch (error) {
        borrowing.end();
        if (!(error instanceof RedisError)) throw error;
        await sleepFor(system.timers, leaseRetryMs);
      }
    }
    throw transactionTimeoutError();
  }
}

function createOwnersView({ replica, ring, settings }: RingTransactionDeps): KeyOwnersView {
  return {
    ownActor: () => replica.actors.epoch,
    areAllUp: ({ slot }) => !ring.ownersOf(slot).some((owner) => ring.isDown(owner)),
    quorumsOverlap: ({ db, slot }) => {
      const { r, w } = settings().quorum(db);
      return r + w > ring.ownersOf(slot).length;
    },
    reconcile: (recordKey) => replica.elements.markInconsistent(recordKey),
  };
}

/** Returns the distinct keys of these transactions. */
function distinctKeys(waiting: readonly QueuedAttempt[]): readonly RecordKey[] {
  const only = waiting.length === 1 ? waiting[0] : undefined;
  if (only !== undefined && only.recordKeys.length < 2) return only.recordKeys;
  const recordKeys = fastFlatMap(waiting, (one) => one.recordKeys);
  return [...new Map(recordKeys.map((recordKey) => [recordKey.id, recordKey])).values()];
}

/**
 * Returns the combined request state of a batch, which times out when all its transactions have.
 */
function combineRequestStates(waiting: readonly QueuedAttempt[]): TransactionRequestState {
  const only = waiting.length === 1 ? waiting[0] : undefined;
  if (only !== undefined) return only.request;
  const timedOut = new Deferred<void>();
  let left = waiting.length;
  const end = (): void => {
    left -= 1;
    if (left === 0) timedOut.resolve();
  };
  const listener = { onValue: end, onError: end };
  for (const { request } of waiting) request.timedOut.addListener(listener);
  const sinceMs = Math.min(...waiting.map(({ request }) => request.sinceMs));
  return { sinceMs, timedOut, delivery: undefined, recipient: undefined };
}
