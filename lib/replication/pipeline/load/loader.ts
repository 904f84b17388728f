/**
 * The load stage. In a ring it first makes sure that the local replica has every write that a read
 * quorum has. It then brings the records into memory, and passes them on in the same tick.
 *
 * Writes that do not depend on the current value skip the quorum, unless they replace a collection:
 * they must then supersede as many of its elements as can be found.
 *
 * A leased batch whose run was speculative stays in this stage. It extends its lease, loads the new
 * keys, fetches the results of its remote operations and runs again.
 */

import type { RedisError } from '../../../base/errors.ts';
import { hasCode, NotCoordinator, StoreError } from '../../../base/errors.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { awaitAll, noop, runWithCallbacks } from '../../../base/maybe-promise.ts';
import { expiryTimeMs } from '../../../base/runtime/expiry-time.ts';
import type { System } from '../../../base/runtime/interfaces.ts';
import { sleepFor } from '../../../base/runtime/interfaces.ts';
import type { RingView } from '../../../cluster/leadership/ring-view.ts';
import { estimateWorkMs } from '../../../cluster/transport/busy-periods.ts';
import type { Record } from '../../../model/causal/record.ts';
import { holdsCollection } from '../../../model/causal/visibility.ts';
import type { FlushTimestamps } from '../../../storage/records/flush-timestamps.ts';
import type { RecordKey } from '../../../storage/records/record-key.ts';
import type { HintStore } from '../../../storage/replica/hint-store.ts';
import type { LoadOptions } from '../../../storage/replica/point-lookup.ts';
import { canSkipLoadWithQuorum, combineLookupModes } from '../../../storage/replica/point-lookup.ts';
import type { RecordStore } from '../../../storage/replica/record-store.ts';
import type { OpenStagedRecord, StagedRecord } from '../../../storage/replica/staged-record.ts';
import type { LeadershipView, OperationSettings } from '../../quorum/deps.ts';
import type { ExpiryBarrier } from '../../quorum/expiry-barrier.ts';
import { isStrict } from '../../operations/quorum-policy.ts';
import { overlappingR } from '../../quorum/read-quorum-tracker.ts';
import type { QuorumRecord } from '../../reads/digest-reads.ts';
import { Batch } from '../requests/batch.ts';
import type { Claimer } from '../claim/claimer.ts';
import { needsDirectCommit } from '../requests/ordering.ts';
import { CorruptRowStore } from './corrupt-row-store.ts';
import { KeyRequest } from '../requests/key-request.ts';
import type { LeafCheckListener } from '../../reads/leaf-checks.ts';
import { lockRetryMs } from '../lock/lease-scheduler.ts';
import type { Lease } from '../../locks/leases.ts';
import type { LoadedRecordsDeps } from './loaded-records.ts';
import { LoadedRecords } from './loaded-records.ts';
import type { LockTable } from '../../locks/lock-table.ts';
import type { OrderedCommit } from '../commit/ordered-commit.ts';
import { exchangeLogs, type ParticipantClientDeps } from '../participant/participant-client.ts';
import type { PendingCommits } from '../../quorum/pending-commits.ts';
import type { QuorumLoader } from './quorum-loader.ts';
import { batchReadQuorum, maySkipReadQuorum } from '../requests/sloppy-quorum.ts';
import { TransactionRequest } from '../requests/transaction-request.ts';
import { hasRemoteKeys } from '../route/transaction-routing.ts';
import type { RequestWait, WriteRequest } from '../requests/write-request.ts';
import { distinctSlots, requestTimeoutError } from '../requests/write-request.ts';

export interface LoaderDeps extends LoadedRecordsDeps, ParticipantClientDeps {
  /** The slots of this node's ordered batches. */
  readonly claimed: LockTable;
  readonly commits: { readonly ordered: Pick<OrderedCommit, 'submit'> };
  readonly expiries: ExpiryBarrier;
  readonly hints: HintStore;
  readonly leadership: LeadershipView;
  readonly pendingCommits: Pick<PendingCommits, 'failures'>;
  readonly quorum: QuorumLoader;
  readonly ring: RingView;
  readonly settings: () => OperationSettings;
  readonly system: System;
}

/** Maximum number of concurrent key reads. More would starve other work here and on the peers. */
const maxConcurrentReads = 500;
/** A collection with millions of elements takes seconds to load, so it gets this many timeouts. */
const loadTimeouts = 2.5;

/** A batch of several requests yields its locks after this long, even if some must run again. */
const maxSharedLeaseMs = 100;

export interface LoaderStages {
  execute(records: LoadedRecords): void;
  readonly extendClaim: Claimer['extend'];
}

export class Loader {
  readonly #deps: LoaderDeps;
  readonly #stages: LoaderStages;

  constructor(deps: LoaderDeps, stages: LoaderStages) {
    this.#deps = deps;
    this.#stages = stages;
  }

  /** Returns the local records of a request that holds no locks, if they are all in memory. */
  openCached(request: WriteRequest): LoadedRecords | undefined {
    const { records: store, system } = this.#deps;
    const batch = new Batch([request], undefined);
    const records = new LoadedRecords(this.#deps, batch, store, expiryTimeMs(system.clock));
    return records.openAll() ? records : undefined;
  }

  /** Loads the batch, has it executed and releases its locks. */
  load(batch: Batch): void {
    new BatchLoad(this.#deps, batch, this.#stages).start();
  }
}

class BatchLoad implements LeafCheckListener, RequestWait {
  readonly #deps: LoaderDeps;
  readonly #batch: Batch;
  readonly #stages: LoaderStages;
  #store: RecordStore;
  /** `overlapping` is a best-effort read of enough owners to include every acknowledged write. */
  #quorum: 'none' | 'configured' | 'overlapping' = 'none';
  #awaitedChecks = 0;
  /** Keys that the leaf check did not confirm, and then their records from the quorum. */
  #unconfirmed: RecordKey[] | undefined;
  #known: Map<string, QuorumRecord> | undefined;
  /** The state on which the quorum read depends. A change invalidates it. */
  #flushed: FlushTimestamps | undefined;
  #epoch: number | undefined;
  #commitFailures = 0;
  #hasRenewedLease = false;
  /** Resolves with false if the keys must be locked again. */
  #exchange: Promise<boolean> | undefined;
  #isDone = false;

  constructor(deps: LoaderDeps, batch: Batch, stages: LoaderStages) {
    this.#deps = deps;
    this.#batch = batch;
    this.#stages = stages;
    this.#store = deps.records;
  }

  start(): void {
    const { first, lease, requests } = this.#batch;
    // Leased keys are always read, because their grantor may have writes that are still in flight.
    let needsQuorum = lease !== undefined && lease.id !== 0;
    for (const request of requests) {
      request.waitsFor = this;
      request.isSloppy = false;
      needsQuorum ||= request.access === 'modify' && !request.isCurrent;
    }
    this.#announceWork();
    if (first.isSingleNode) this.#loadLocal();
    else if (this.#batch.isOrdered) this.#loadQuorum('overlapping');
    else if (first.skipsLease && !this.#deps.ring.isOwner(first.slots[0] ?? 0))
      this.#loadOnFallback();
    else if (needsQuorum) this.#loadQuorum('configured');
    else this.#loadLocal();
  }

  #announceWork(): void {
    const { first, recordKeys } = this.#batch;
    if (!first.isSingleNode) this.#deps.transport.announceBusy(estimateWorkMs(recordKeys.length));
  }

  /**
   * A fallback executes on behalf of an owner that is down (Dynamo 4.6). It works on a copy among its
   * own records, which starts from the hints that it holds.
   */
  #loadOnFallback(): void {
    const { hints, ring } = this.#deps;
    const batch = this.#batch;
    if (
      batch.requests.some(
        ({ access, policy }) => access === 'modify' && policy.sloppy !== 'anywhere',
      )
    ) {
      this.#fail(new NotCoordinator());
      return;
    }
    const owners = ring.ownersOf(batch.first.slots[0] ?? 0);
    const targets = owners.map((owner) => ring.idBytesOf(owner));
    batch.hintTarget = owners.find((member) => ring.isDown(member)) ?? owners[0];
    this.#markSloppy();
    const readHints = async (recordKey: RecordKey): Promise<void> => {
      const record = await hints.read(targets, recordKey);
      // A collection's metadata is of no use without its elements.
      if (record === undefined || holdsCollection(record)) return;
      this.#known ??= new Map();
      this.#known.set(recordKey.id, { record, isReplicated: true });
    };
    this.#loadLocalAfter(
      Promise.all(batch.recordKeys.filter(({ isElement }) => !isElement).map(readHints)),
    );
  }

  #markSloppy(): void {
    for (const request of this.#batch.requests) request.isSloppy = request.access === 'modify';
  }

  /** True if the key has no read quorum and the batch may execute as sloppy writes. */
  #isSloppy(recordKey: RecordKey): boolean {
    const { ring } = this.#deps;
    const r = batchReadQuorum(this.#deps, this.#batch, recordKey);
    return (
      !this.#batch.isOrdered &&
      ring.countUp(ring.ownersOf(recordKey.slot)) < r &&
      maySkipReadQuorum(this.#deps, this.#batch, recordKey)
    );
  }

  #loadQuorum(mode: 'configured' | 'overlapping'): void {
    const { replica } = this.#deps;
    this.#quorum = mode;
    this.#flushed = replica.flushed;
    this.#epoch = replica.actors.epoch;
    this.#check(this.#batch.localKeys);
  }

  #check(recordKeys: readonly RecordKey[]): void {
    const { pendingCommits, quorum } = this.#deps;
    const { lease, ordered } = this.#batch;
    this.#commitFailures = pendingCommits.failures;
    this.#unconfirmed = undefined;
    this.#awaitedChecks = recordKeys.length;
    if (recordKeys.length === 0) this.#loadLocal();
    for (const recordKey of recordKeys) {
      const r = this.#preferredR(recordKey);
      if (ordered?.isComplete && quorum.isMajorityEnough(recordKey, r))
        this.onLeafChecked(recordKey, true);
      else quorum.check(recordKey, r, ordered ? undefined : lease?.grantorOf(recordKey), this);
    }
  }

  onLeafChecked(recordKey: RecordKey, isCurrent: boolean): void {
    // A commit that failed meanwhile has left a local write that the quorum may not have.
    if (!isCurrent || this.#deps.pendingCommits.failures !== this.#commitFailures) {
      this.#unconfirmed ??= [];
      this.#unconfirmed.push(recordKey);
    }
    this.#awaitedChecks -= 1;
    if (this.#awaitedChecks > 0) return;
    if (this.#unconfirmed === undefined) this.#loadLocal();
    else this.#loadLocalAfter(this.#readAll(this.#unconfirmed));
  }

  async #readAll(recordKeys: readonly RecordKey[]): Promise<void> {
    for (let at = 0; at < recordKeys.length && !this.#isDone; at += maxConcurrentReads) {
      this.#announceWork();
      await awaitAll(recordKeys.slice(at, at + maxConcurrentReads), (key) => this.#read(key));
    }
  }

  async #read(recordKey: RecordKey): Promise<void> {
    const { quorum } = this.#deps;
    const { isOrdered, lease, recordKeys, requests } = this.#batch;
    if (recordKey.isElement) {
      await quorum.repairIfCorrupt(recordKey);
      return;
    }
    const isOptional = !isOrdered && requests.every(({ access }) => access !== 'modify');
    const isSloppy = this.#isSloppy(recordKey);
    if (isSloppy) this.#markSloppy();
    try {
      const found = await quorum.read(recordKey, {
        strict: requests.some(({ policy }) => isStrict(this.#deps, policy, recordKey.db)),
        r: isSloppy ? 1 : batchReadQuorum(this.#deps, this.#batch, recordKey),
        preferredR: this.#preferredR(recordKey),
        grantor: isOrdered ? undefined : lease?.grantorOf(recordKey),
        writesBack: recordKeys.length > 1 && !isOptional,
        isOverwrite: !isOrdered && requests.every(({ access }) => access === 'overwrite'),
      });
      this.#known ??= new Map();
      this.#known.set(recordKey.id, found);
    } catch (error) {
      if (!hasCode(error, 'unavailable')) throw error;
      // Owners may have gone down during the read.
      if (!isSloppy && this.#isSloppy(recordKey)) return this.#read(recordKey);
      const onlyAdds = isSloppy && requests.every(({ policy }) => policy.sloppy === 'anywhere');
      if (!isOptional && !onlyAdds) throw error;
    }
  }

  #preferredR(recordKey: RecordKey): number {
    const r = batchReadQuorum(this.#deps, this.#batch, recordKey);
    return this.#quorum === 'overlapping' ? Math.max(r, this.#overlappingR(recordKey)) : r;
  }

  #overlappingR({ db }: RecordKey): number {
    const { n, w } = this.#deps.settings().quorum(db);
    return overlappingR(n, w);
  }

  #loadLocalAfter(wait: MaybePromise<unknown>): void {
    Promise.resolve(wait).then(
      () => this.#loadLocal(),
      (error: unknown) => this.#fail(error),
    );
  }

  #loadLocal(): void {
    if (this.#isDone) return;
    if (this.#exchange !== undefined) {
      void this.#awaitExchange(this.#exchange);
      return;
    }
    this.#announceWork();
    const nowMs = this.#batch.nowMs ?? expiryTimeMs(this.#deps.system.clock);
    const cached = new LoadedRecords(this.#deps, this.#batch, this.#store, nowMs, this.#known);
    if (!cached.openAll()) this.#loadFromDisk(nowMs);
    else if (this.#tryExecute(cached)) this.#finish();
  }

  #loadFromDisk(nowMs: number): void {
    const batch = this.#batch;
    const store = this.#store;
    const execute = (open: OpenStagedRecord): boolean => {
      if (this.#isDone) return false;
      const records = new LoadedRecords(this.#deps, batch, store, nowMs, this.#known, open);
      records.openAll();
      return this.#tryExecute(records);
    };
    runWithCallbacks(
      () => store.load(batch.localKeys, nowMs, execute, this.#loadOptions()),
      // The store still has the rows locked in this callback, so the next batch must start later.
      (isFinished) => isFinished && void Promise.resolve().then(() => this.#finish()),
      (error) => this.#fail(error),
    );
  }

  #loadOptions(): LoadOptions {
    const { requests } = this.#batch;
    const mode = combineLookupModes(requests, (request) =>
      request instanceof TransactionRequest ? request.options.looksUp : undefined,
    );
    const quorumRecordOf = ({ id }: RecordKey): Record | undefined => this.#known?.get(id)?.record;
    return { canSkipLoad: mode && canSkipLoadWithQuorum(quorumRecordOf, mode) };
  }

  /** Returns false if the load goes on, and true if the batch was executed or deferred. */
  #tryExecute(records: LoadedRecords): boolean {
    const batch = this.#batch;
    const isInRing = !batch.first.isSingleNode;
    if (isInRing && this.#startsFurtherStep(records)) return false;
    this.#stopWaiting();
    if (isInRing && this.#isInvalidated()) batch.deferAll();
    else if (isInRing && this.#overlapsOrderedBatch()) {
      batch.resumeAfter = sleepFor(this.#deps.system.timers, lockRetryMs);
      batch.deferAll();
    } else {
      this.#stages.execute(records);
      return !(isInRing && this.#runsAgain(records));
    }
    return true;
  }

  /** Starts another run under the same lease if the last one was speculative. */
  #runsAgain({ isSpeculative, nowMs }: LoadedRecords): boolean {
    const { ring, system } = this.#deps;
    const batch = this.#batch;
    const { beganAtMs, deferred, lease, requests, resumeAfter } = batch;
    if (!isSpeculative || !lease || !deferred || resumeAfter !== undefined) return false;
    if (ring.isDisputed) return false;
    if (deferred.some(({ isOrdered }) => isOrdered !== batch.isOrdered)) return false;
    const isAlone = requests.length === 1;
    if (!isAlone && (batch.isOrdered || system.clock.monotonicMs() - beganAtMs > maxSharedLeaseMs))
      return false;
    const mayBeRemote = isAlone && batch.first.maySpanGroups && hasRemoteKeys(ring);
    const isUsable = ({ slot }: RecordKey): boolean =>
      ring.isOwner(slot) || (mayBeRemote && ring.countUp(ring.ownersOf(slot)) > 0);
    if (!deferred.every(({ recordKeys }) => recordKeys.every(isUsable))) return false;
    const loaded = new Set(this.#quorum === 'none' ? [] : batch.localKeys.map(({ id }) => id));
    batch.restart(deferred);
    if (mayBeRemote) batch.excludeRemoteKeys(ring);
    // Participants use this time too, so it must not change between runs.
    if (batch.localKeys.length < batch.recordKeys.length) batch.nowMs = nowMs;
    for (const request of batch.requests) request.waitsFor = this;
    this.#hasRenewedLease = false;
    void this.#extend(lease, loaded);
    return true;
  }

  async #extend(lease: Lease, loaded: ReadonlySet<string>): Promise<void> {
    const batch = this.#batch;
    const { first: request, localKeys, nowMs, recordKeys } = batch;
    const isLocked = (await lease.tryExtend(recordKeys)) && !this.#isDone;
    const isClaimed =
      isLocked && (!batch.isOrdered || (await this.#stages.extendClaim(batch, recordKeys)));
    if (this.#isDone) return;
    if (!isClaimed) {
      this.#lockAgain();
      return;
    }
    const logs = request instanceof TransactionRequest ? request.remoteLogs : undefined;
    if (logs !== undefined && nowMs !== undefined) {
      this.#exchange = exchangeLogs(this.#deps, { request, logs, lease, nowMs });
      this.#exchange.catch(noop);
    }
    if (this.#quorum === 'none') this.#loadQuorum('configured');
    else this.#check(localKeys.filter(({ id }) => !loaded.has(id)));
  }

  async #awaitExchange(exchange: Promise<boolean>): Promise<void> {
    this.#exchange = undefined;
    try {
      if (!(await exchange)) {
        this.#batch.resumeAfter = sleepFor(this.#deps.system.timers, lockRetryMs);
        this.#lockAgain();
        return;
      }
    } catch (error) {
      if (!this.#isDone) this.#giveUp(error);
      return;
    }
    this.#loadLocal();
  }

  #lockAgain(): void {
    if (this.#isDone) return;
    this.#batch.deferAll();
    this.#finish();
  }

  /** True if cached collections may hold another batch's uncommitted changes. */
  #overlapsOrderedBatch(): boolean {
    const { claimed } = this.#deps;
    const { isOrdered, recordKeys } = this.#batch;
    return !isOrdered && !claimed.isEmpty && !claimed.areFree(distinctSlots(recordKeys));
  }

  #startsFurtherStep({ opened, nowMs }: LoadedRecords): boolean {
    const { lease } = this.#batch;
    // With thousands of keys, this node may have been too busy to renew the lease.
    if (lease?.isValid() === false && !this.#hasRenewedLease) {
      this.#hasRenewedLease = true;
      this.#loadLocalAfter(lease.renew());
      return true;
    }
    for (const staged of opened) {
      if (this.#needsOverlappingRead(staged)) {
        void Promise.resolve().then(() => this.#loadQuorum('overlapping'));
        return true;
      }
      if (this.#quorum === 'none') continue;
      const expired = this.#deps.expiries.waitIfAmbiguous(staged.expireAtMs, nowMs);
      if (expired === undefined) continue;
      this.#loadLocalAfter(expired);
      return true;
    }
    return false;
  }

  #needsOverlappingRead(staged: StagedRecord): boolean {
    const { recordKey } = staged;
    if (this.#quorum === 'overlapping' || this.#store !== this.#deps.records) return false;
    if (this.#batch.hintTarget !== undefined) return false;
    const hasRead = this.#quorum !== 'none';
    if (hasRead && this.#preferredR(recordKey) >= this.#overlappingR(recordKey)) return false;
    const isCollection = staged.holdsCollection();
    return this.#batch.requests.some((request) =>
      request instanceof KeyRequest
        ? isCollection || request.mayReplaceUnseenCollection(staged)
        : isCollection && request.access === 'overwrite',
    );
  }

  #isInvalidated(): boolean {
    const { leadership, replica } = this.#deps;
    const { beganAtMs, lease } = this.#batch;
    if (lease?.isValid() === false) return true;
    // Another node may have coordinated this node's keys in the meantime.
    if (leadership.lostLeadershipSince(beganAtMs)) return true;
    // A new epoch means that corrupt rows were found, which must be restored from other owners.
    const isOutdated = replica.flushed !== this.#flushed || replica.actors.epoch !== this.#epoch;
    return this.#quorum !== 'none' && isOutdated;
  }

  #fail(error: unknown): void {
    if (this.#isDone) return;
    const isAlone = this.#batch.requests.length === 1;
    if (isAlone && error instanceof StoreError && error.code === 'corrupt')
      void this.#recover(error);
    else this.#giveUp(error);
  }

  /** Repairs or replaces a corrupt row (rule: corruption is not absence). */
  async #recover(error: StoreError): Promise<void> {
    const { quorum, records, replica } = this.#deps;
    const { first, localKeys } = this.#batch;
    const replaces = first instanceof KeyRequest && first.replacesCorrupt;
    if (replaces && !this.#batch.isOrdered && this.#store === records) {
      this.#store = new CorruptRowStore(records, replica);
      this.#loadLocalAfter(undefined);
      return;
    }
    const isOwner = !first.isSingleNode && this.#batch.hintTarget === undefined;
    const repairs = isOwner ? localKeys.map((key) => quorum.repairIfCorrupt(key)) : [];
    const isRepaired = (await Promise.all(repairs)).includes(true);
    if (isRepaired) this.#batch.deferAll();
    if (isRepaired) this.#finish();
    else this.#giveUp(replaces && this.#batch.isOrdered ? needsDirectCommit : error);
  }

  #giveUp(error: unknown): void {
    const { first, requests } = this.#batch;
    this.#stopWaiting();
    if (requests.length === 1) first.fail(error);
    else {
      // The unreadable key may belong to just one request, so retry them separately.
      for (const request of requests) request.runsAlone = true;
      this.#batch.deferAll();
    }
    this.#finish();
  }

  expire(request: WriteRequest): RedisError | undefined {
    const { collections } = this.#deps.replica.elements;
    const isLoading = request.recordKeys.some((recordKey) => collections.isLoading(recordKey));
    if (isLoading && request.isWithin(loadTimeouts)) return undefined;
    // A stuck read must not keep the keys locked when no request needs it any more.
    if (this.#batch.requests.every((other) => other === request || !other.isPending))
      this.#finish();
    return requestTimeoutError();
  }

  #stopWaiting(): void {
    for (const request of this.#batch.requests) {
      if (request.waitsFor === this) request.waitsFor = undefined;
    }
  }

  #finish(): void {
    if (this.#isDone) return;
    this.#isDone = true;
    this.#stopWaiting();
    if (this.#batch.isOrdered) this.#deps.commits.ordered.submit(this.#batch);
    else this.#batch.finish();
  }
}
