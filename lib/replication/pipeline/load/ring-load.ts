/**
 * The load stage in a ring. Before it reads the local replica, it makes sure that the replica has every
 * write that a read quorum has: by comparing Merkle leaves, and by reading the keys whose leaves differ.
 */

import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { awaitAll } from '../../../base/maybe-promise.ts';
import { sleepFor } from '../../../base/runtime/interfaces.ts';
import type { RingView } from '../../../cluster/leadership/ring-view.ts';
import { estimateWorkMs } from '../../../cluster/transport/busy-periods.ts';
import type { FlushTimestamps } from '../../../storage/records/flush-timestamps.ts';
import type { RecordKey } from '../../../storage/records/record-key.ts';
import type { StagedRecord } from '../../../storage/replica/staged-record.ts';
import { isStrict } from '../../operations/quorum-policy.ts';
import type { LeadershipView, PeerCallDeps } from '../../quorum/deps.ts';
import type { ExpiryBarrier } from '../../quorum/expiry-barrier.ts';
import type { PendingCommits } from '../../quorum/pending-commits.ts';
import { overlappingR } from '../../quorum/read-quorum-tracker.ts';
import type { QuorumRecord } from '../../reads/digest-reads.ts';
import type { LeafCheckListener } from '../../reads/leaf-checks.ts';
import type { Batch } from '../requests/batch.ts';
import { lockRetryMs } from '../requests/batch.ts';
import { onlyOverwrite } from '../requests/sloppy-quorum.ts';
import type { WriteRequest } from '../requests/write-request.ts';
import type { BatchLoadDeps, LoadListener } from './batch-load.ts';
import { BatchLoad } from './batch-load.ts';
import type { LoadedRecords } from './loaded-records.ts';
import type { KeyReadPlan, QuorumLoader } from './quorum-loader.ts';

export interface RingLoadDeps extends BatchLoadDeps, PeerCallDeps {
  readonly expiries: ExpiryBarrier;
  readonly leadership: LeadershipView;
  readonly pendingCommits: Pick<PendingCommits, 'failures'>;
  readonly quorum: QuorumLoader;
  readonly ring: RingView;
}

/** `overlapping` is a best-effort read of enough owners to include every acknowledged write. */
type ReadScope = 'none' | 'configured' | 'overlapping';

/** Maximum number of concurrent key reads. More would starve other work here and on the peers. */
const maxConcurrentReads = 500;

export abstract class RingLoad extends BatchLoad implements LeafCheckListener {
  protected scope: ReadScope = 'none';
  readonly #deps: RingLoadDeps;
  /** The highest R among the requests that read, and whether any uses the default. */
  #maxR = 0;
  #usesDefaultR = false;
  #awaitedChecks = 0;
  /** Keys that the leaf check did not confirm. */
  #unconfirmed: RecordKey[] | undefined;
  /** The state on which the quorum read depends. A change invalidates it. */
  #flushed: FlushTimestamps | undefined;
  #epoch: number | undefined;
  #commitFailures = 0;
  #hasRenewedLease = false;
  /** Other work that the next run needs. Resolves with false if the keys must be locked again. */
  #prerequisite: Promise<boolean> | undefined;

  constructor(deps: RingLoadDeps, batch: Batch, listener: LoadListener) {
    super(deps, batch, listener);
    this.#deps = deps;
  }

  override start(): void {
    for (const request of this.batch.requests) {
      if (!this.needsReadQuorum(request)) continue;
      if (request.r === undefined) this.#usesDefaultR = true;
      else this.#maxR = Math.max(this.#maxR, request.r);
    }
    this.#announceWork();
    super.start();
  }

  /** The keys that have been read from a quorum. */
  get checkedKeys(): readonly RecordKey[] {
    return this.scope === 'none' ? [] : this.batch.localKeys;
  }

  /** Keeps the load open for another run, while the batch extends its locks. */
  suspend(): void {
    this.startWaiting();
    this.#hasRenewedLease = false;
  }

  /** Loads the keys for a rerun of the batch. `added` are the local keys that still need a quorum read. */
  resume(added: readonly RecordKey[], prerequisite: Promise<boolean> | undefined): void {
    this.#prerequisite = prerequisite;
    if (this.scope === 'none') this.loadQuorum('configured');
    else this.#checkAll(added);
  }

  onLeafChecked(recordKey: RecordKey, isCurrent: boolean): void {
    // A commit that failed meanwhile has left a local write that the quorum may not have.
    if (!isCurrent || this.#deps.pendingCommits.failures !== this.#commitFailures) {
      this.#unconfirmed ??= [];
      this.#unconfirmed.push(recordKey);
    }
    this.#awaitedChecks -= 1;
    if (this.#awaitedChecks > 0) return;
    if (this.#unconfirmed === undefined) this.loadLocal();
    else this.loadLocalAfter(this.#readAll(this.#unconfirmed));
  }

  /** True if the request's R applies to the batch. */
  protected abstract needsReadQuorum(request: WriteRequest): boolean;
  /** Finds out cheaply whether `r` owners have nothing new, and reports that to `onLeafChecked`. */
  protected abstract check(recordKey: RecordKey, r: number): void;
  /** Reads a key whose local copy may be behind. Resolves with undefined if the batch can do without. */
  protected abstract read(recordKey: RecordKey): MaybePromise<QuorumRecord | undefined>;
  /** True if the record shows that more owners must be read. */
  protected abstract needsOverlappingRead(staged: StagedRecord): boolean;

  protected loadQuorum(scope: Exclude<ReadScope, 'none'>): void {
    const { replica } = this.#deps;
    this.scope = scope;
    this.#flushed = replica.flushed;
    this.#epoch = replica.actors.epoch;
    this.#checkAll(this.batch.localKeys);
  }

  /** The batch's R for a key. It is lowered to the number of live owners if the key is only overwritten. */
  protected readQuorumOf(recordKey: RecordKey): number {
    const { ring, settings } = this.#deps;
    const r = Math.max(this.#maxR, this.#usesDefaultR ? settings().quorum(recordKey.db).r : 1);
    const up = ring.countUp(ring.ownersOf(recordKey.slot));
    return up < r && onlyOverwrite(this.#deps, this.batch, recordKey) ? up : r;
  }

  protected preferredR(recordKey: RecordKey): number {
    const r = this.readQuorumOf(recordKey);
    return this.scope === 'overlapping' ? Math.max(r, this.overlappingR(recordKey)) : r;
  }

  protected overlappingR({ db }: RecordKey): number {
    const { n, w } = this.#deps.settings().quorum(db);
    return overlappingR(n, w);
  }

  /** Returns the plan for a read on which the batch depends. */
  protected planRead(recordKey: RecordKey): KeyReadPlan {
    const { recordKeys, requests } = this.batch;
    return {
      strict: requests.some(({ policy }) => isStrict(this.#deps, policy, recordKey.db)),
      r: this.readQuorumOf(recordKey),
      preferredR: this.preferredR(recordKey),
      grantor: undefined,
      writesBack: recordKeys.length > 1,
      isOverwrite: false,
    };
  }

  protected remember({ id }: RecordKey, found: QuorumRecord): void {
    this.known ??= new Map();
    this.known.set(id, found);
  }

  protected override loadLocal(): void {
    if (this.isClosed) return;
    const prerequisite = this.#prerequisite;
    this.#prerequisite = undefined;
    if (prerequisite === undefined) {
      this.#announceWork();
      super.loadLocal();
    } else
      prerequisite.then(
        (isMet) => (isMet ? this.loadLocal() : this.lockAgainLater()),
        (error: unknown) => this.giveUp(error),
      );
  }

  protected accept(records: LoadedRecords): boolean {
    if (this.#startsFurtherStep(records)) return false;
    if (!this.#isInvalidated()) return true;
    this.lockAgain();
    return false;
  }

  protected lockAgainLater(): void {
    if (this.isClosed) return;
    this.batch.resumeAfter = sleepFor(this.#deps.system.timers, lockRetryMs);
    this.lockAgain();
  }

  /** Restores corrupt rows from other owners, and otherwise fails with `error`. */
  protected async repairOrGiveUp(error: unknown): Promise<void> {
    const repairs = this.batch.localKeys.map((key) => this.#deps.quorum.repairIfCorrupt(key));
    if ((await Promise.all(repairs)).includes(true)) this.lockAgain();
    else this.giveUp(error);
  }

  #announceWork(): void {
    this.#deps.transport.announceBusy(estimateWorkMs(this.batch.recordKeys.length));
  }

  #checkAll(recordKeys: readonly RecordKey[]): void {
    this.#commitFailures = this.#deps.pendingCommits.failures;
    this.#unconfirmed = undefined;
    this.#awaitedChecks = recordKeys.length;
    if (recordKeys.length === 0) this.loadLocal();
    for (const recordKey of recordKeys) this.check(recordKey, this.preferredR(recordKey));
  }

  async #readAll(recordKeys: readonly RecordKey[]): Promise<void> {
    for (let at = 0; at < recordKeys.length && !this.isClosed; at += maxConcurrentReads) {
      this.#announceWork();
      await awaitAll(recordKeys.slice(at, at + maxConcurrentReads), (key) => this.#readOne(key));
    }
  }

  async #readOne(recordKey: RecordKey): Promise<void> {
    if (recordKey.isElement) {
      await this.#deps.quorum.repairIfCorrupt(recordKey);
      return;
    }
    const found = await this.read(recordKey);
    if (found !== undefined) this.remember(recordKey, found);
  }

  #startsFurtherStep({ opened, nowMs }: LoadedRecords): boolean {
    const { lease } = this.batch;
    // With thousands of keys, this node may have been too busy to renew the lease.
    if (lease?.isValid() === false && !this.#hasRenewedLease) {
      this.#hasRenewedLease = true;
      this.loadLocalAfter(lease.renew());
      return true;
    }
    for (const staged of opened) {
      if (this.needsOverlappingRead(staged)) {
        void Promise.resolve().then(() => this.loadQuorum('overlapping'));
        return true;
      }
      if (this.scope === 'none') continue;
      const expired = this.#deps.expiries.waitIfAmbiguous(staged.expireAtMs, nowMs);
      if (expired === undefined) continue;
      this.loadLocalAfter(expired);
      return true;
    }
    return false;
  }

  #isInvalidated(): boolean {
    const { leadership, replica } = this.#deps;
    const { beganAtMs, lease } = this.batch;
    if (lease?.isValid() === false) return true;
    // Another node may have coordinated this node's keys in the meantime.
    if (leadership.lostLeadershipSince(beganAtMs)) return true;
    // A new epoch means that corrupt rows were found, which must be restored from other owners.
    const isOutdated = replica.flushed !== this.#flushed || replica.actors.epoch !== this.#epoch;
    return this.scope !== 'none' && isOutdated;
  }
}
