/**
 * Adds integrity checks to storage, because LevelDB may silently lose, revert or corrupt data
 * (rule: storage verification). Every row is verified on read, and every batch records the
 * expected totals of the store. After a failed batch, no write is acknowledged until storage has
 * been reopened and checked.
 *
 *   ok        serves reads and writes
 *   checking  the same, while a background scan verifies every row
 *   degraded  the same, but data was lost or is corrupt
 *   fenced    read-only until storage is reopened, which needs free disk space
 *
 * All rows are checksummed (`row.ts`) except the empty cleanup index entries. Reads see only
 * committed rows (rule: committed reads).
 */

import { emptyBytes } from '../../base/bytes.ts';
import { StoreError } from '../../base/errors.ts';
import { Deferred, isPromise, type MaybePromise, noop } from '../../base/maybe-promise.ts';
import type { BackgroundThrottle } from '../../base/runtime/admission-controller.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import type { WaitTracker } from '../../base/runtime/wait-tracker.ts';
import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import type { RecountVisitor } from './background-scan.ts';
import { Ballast } from './ballast.ts';
import type { CounterChange, RowTotals, StoreChange } from './batch-row.ts';
import { CheckedReads } from './checked-reads.ts';
import { DerivedRows } from './derived-rows.ts';
import type { DiskSpace } from './disk-space.ts';
import { WriteFence } from './fence.ts';
import { type Appendfsync, GroupCommit } from './group-commit.ts';
import { IntegrityCheck, type IntegrityResult } from './integrity-check.ts';
import { batchKey } from './keys.ts';
import { type BatchCheckResult, checkBatchRows } from './open-check.ts';
import { explainOpenFailure } from './open-failure.ts';
import { SpaceReclaimer } from './reclaimer.ts';
import {
  BatchWatermark,
  unverifiedMarkerFileName,
  writeShutdownMarker,
} from './shutdown-marker.ts';
import { type OpenReport, openStorageAtStartup, type StartupOpenResult } from './startup-open.ts';
import type { Cursor, KeyRange, OpenMode, OpenResult, Snapshot, Storage } from './storage.ts';
import type { CommitWaiter } from './write-batch.ts';

export interface StoreOptions {
  readonly appendfsync: Appendfsync;
  /** Disk space reserved for recovering from a full disk. */
  readonly ballastBytes?: number;
  /** Opens storage even if its last batches went missing after a clean shutdown. */
  readonly salvages?: boolean;
  /** Returns the highest timestamp issued so far. */
  lastTimestamp(): Timestamp;
  /** Paces the background scan. */
  readonly background: BackgroundThrottle;
  readonly longWaits?: WaitTracker;
  /**
   * Starts a recount for a scan of this snapshot. The recount determines which counters each row
   * contributes to.
   */
  startRecount(snapshot: Snapshot): Promise<RecountVisitor>;
  /** Called before a batch is written. */
  beforeBatch?(): void;
  /** Called in the tick in which a batch fails, before its writers are notified. */
  onFence(): void;
  onReopened?(): void;
  /** Called when a read finds damage that may have cost records, before a scan counts them. */
  onDamage?(): void;
}

export type StoreState = 'ok' | 'checking' | 'degraded' | 'fenced';

/** Covers up to 16 MB of LevelDB logs, plus the MANIFEST and auxiliary files. */
const defaultBallastBytes = 24 * 1024 * 1024;
const maxSizeAgeMs = 5000;

export class Store {
  /** Called after each commit with the earliest expiry time that it indexed, or infinity if none. */
  onExpiryIndexed: (atMs: number) => void = noop;
  /** Resolves when the integrity scan that follows `open` finishes or is aborted. */
  readonly verified = new Deferred<IntegrityResult>();
  readonly bootNonce: number;
  readonly space: DiskSpace;
  readonly derived: DerivedRows;
  readonly #storage: Storage;
  readonly #system: System;
  readonly #options: StoreOptions;
  readonly #commit: GroupCommit;
  readonly #check: IntegrityCheck;
  readonly #fence: WriteFence;
  readonly #ballast: Ballast;
  readonly #reclaimer: SpaceReclaimer;
  readonly #watermark: BatchWatermark;
  readonly #reads: CheckedReads;
  #phase: 'closed' | 'open' | 'fenced' = 'closed';
  /** Result of the check made when storage was reopened after a failed batch. */
  #reopened: BatchCheckResult | undefined;
  #closing: Promise<void> | undefined;
  #openedBatch = 0;
  #sizeBytes = 0;
  #sizeReadAtMs = Number.NEGATIVE_INFINITY;

  constructor(storage: Storage, system: System, options: StoreOptions) {
    this.#storage = storage;
    this.#system = system;
    this.#options = options;
    this.bootNonce = system.random.u48();
    this.#reads = new CheckedReads(storage, system, {
      isFenced: () => this.#phase === 'fenced',
      isReopened: () => this.#reopened !== undefined,
      onCorruptRow: () => this.recount(),
    });
    this.derived = new DerivedRows(system.hashes.crc32);
    this.#watermark = new BatchWatermark(storage.files, system, this.bootNonce);
    this.#commit = new GroupCommit(storage, system, {
      appendfsync: options.appendfsync,
      lastTimestamp: () => options.lastTimestamp(),
      beforeBatch: () => options.beforeBatch?.(),
      extraChanges: (number) => this.derived.changesFor(number),
      throttle: () => this.space.throttle(),
      onCommitted: (number, { removedBytes, addedBytes, firstExpiryMs }) => {
        this.derived.onCommitted();
        this.#watermark.advance(number);
        this.#reclaimer.compactor.count(removedBytes, addedBytes);
        this.onExpiryIndexed(firstExpiryMs);
      },
      onFailed: (error) => this.#beginFence(error),
      longWaits: options.longWaits,
    });
    this.#check = new IntegrityCheck(storage, system, this.#commit, {
      // Compaction waits for the scan, so the scan is not slowed down on a full disk.
      background: {
        slice: () => (this.space.isNearlyFull ? Promise.resolve() : options.background.slice()),
      },
      slotsPerCursor: () => this.#reclaimer.slotsPerCursor,
      createVisitor: (snapshot) => options.startRecount(snapshot),
      verifyRow: (key, row) => {
        this.#reclaimer.scanned(key, row);
        if (this.#reads.isIntact(key, row)) return true;
        this.#reads.reportCorrupt(key);
        return false;
      },
    });
    this.#ballast = new Ballast(storage, options.ballastBytes ?? defaultBallastBytes);
    this.#reclaimer = new SpaceReclaimer(storage, system, {
      commit: this.#commit,
      ballast: this.#ballast,
      background: options.background,
      sizeBytes: () => this.sizeBytes(),
      isWritable: () => this.#phase === 'open',
      isScanning: () => this.#check.running,
    });
    this.space = this.#reclaimer.space;
    this.#fence = new WriteFence(storage.files, system, {
      ballast: this.#ballast,
      reopen: (mode) => this.#reopen(mode),
      orphanedBytes: () => storage.orphanedBytes(),
      onReady: () => this.#endFence(),
    });
    // The first scan covers any damage that is found before it ends.
    this.verified.listen(() => storage.onDamage?.((problem) => this.#onDamage(problem)), noop);
  }

  /** See `Storage.onLargeRow`. */
  onLargeRow(listener: (bytes: number) => void): void {
    this.#storage.onLargeRow?.(listener);
  }

  get state(): StoreState {
    if (this.#phase === 'fenced') return 'fenced';
    if (this.#check.running) return 'checking';
    return this.#check.degraded || this.#reads.corrupt.count > 0 ? 'degraded' : 'ok';
  }

  /** See `GroupCommit.rejection`. */
  get rejection(): StoreError | undefined {
    return this.#commit.rejection;
  }

  /** True until a scan has found out whether records are lost, at startup or after new damage. */
  get isUnverified(): boolean {
    return this.verified.pending || this.#check.isSuspect;
  }

  get isCompacting(): boolean {
    return this.#reclaimer.compactor.isRunning;
  }

  get lostRecords(): number {
    return this.#check.lostRecords;
  }

  get corruptRecords(): number {
    return this.#reads.corrupt.count;
  }

  /** Number of batches committed since the process started. */
  get batches(): number {
    return this.#commit.batches;
  }

  /** The number of the latest batch. */
  get lastBatch(): number {
    return this.#commit.committed.number;
  }

  /** Number of the last batch that was on disk at startup. */
  get openedBatch(): number {
    return this.#openedBatch;
  }

  /** Number of the last batch that this process has synced, or 0 if none. */
  get syncedBatch(): number {
    return this.#commit.synced;
  }

  /** The number of data and hint rows. */
  get records(): number {
    return this.#commit.committed.count;
  }

  counter(index: number): number {
    return this.#commit.committed.counters.get(index) ?? 0;
  }

  /** Count and XOR hash of all data and hint rows. */
  get sums(): RowTotals {
    const { count, low, high } = this.#commit.committed;
    return { count, low, high };
  }

  /** Measures the size on disk, unless that was done in the last few seconds. Never rejects. */
  refreshSize(): MaybePromise<void> {
    const nowMs = this.#system.clock.monotonicMs();
    if (this.#phase !== 'open' || nowMs - this.#sizeReadAtMs <= maxSizeAgeMs) return undefined;
    this.#sizeReadAtMs = nowMs;
    return this.#storage.sizeBytes().then(
      (bytes) => {
        this.#sizeBytes = bytes;
      },
      () => undefined,
    );
  }

  /** Returns the last measured size on disk, and starts a new measurement. */
  sizeBytes(): number {
    void this.refreshSize();
    return this.#sizeBytes;
  }

  /**
   * Opens storage and removes the previous shutdown marker, returning it in the report. On a full
   * disk, the store starts read-only and stays fenced until space is available.
   */
  async open(): Promise<OpenReport> {
    try {
      const opened = await openStorageAtStartup(this.#storage, this.#system, {
        salvages: this.#options.salvages === true,
        open: (mode) => this.#openStorage(mode),
        releaseBallast: () => this.#ballast.remove(),
      });
      await this.#initialize(opened);
      return opened.report;
    } catch (error) {
      throw explainOpenFailure(error);
    }
  }

  async #initialize({ check, damaged, full }: StartupOpenResult): Promise<void> {
    try {
      for (const problem of damaged) this.#check.reportProblem(problem);
      this.#check.recordOpenCheck(check);
      this.#openedBatch = check.lastNumber;
      await this.derived.open(this.#storage, check.row.number, this.bootNonce);
      if (full === undefined) await this.#fence.createInitialBallast();
      await this.space.start();
      if (full === undefined) this.#startWritable(check);
      else this.#startReadOnly(check, full);
    } catch (error) {
      await this.#storage.close();
      throw error;
    }
  }

  /**
   * Returns the verified row. Throws or rejects with `corrupt`, `io` or `closed`. See
   * `Storage.get`.
   */
  get(key: Buffer, isUrgent?: boolean): MaybePromise<Buffer | undefined> {
    return this.#reads.get(key, isUrgent);
  }

  /**
   * Returns a recently written row that is still in memory, as a view valid for the current tick.
   * Returns an empty buffer if the row was deleted, or undefined if the caller must use `get`.
   */
  recent(key: Buffer): Buffer | undefined {
    const row = this.#storage.recent(key);
    return row === 'deleted' ? emptyBytes : row;
  }

  /**
   * Queues an atomic write. The caller must not modify the keys or new rows until it completes. The
   * `previous` rows may be borrowed buffers.
   */
  write(changes: readonly StoreChange[], counters: readonly CounterChange[] = []): Deferred<void> {
    return this.#commit.write(this.#reads.corrupt.withPreviousRows(changes), counters);
  }

  /** Like `write`, but notifies `waiter` instead of allocating a `Deferred`. */
  writeFor(
    waiter: CommitWaiter,
    changes: readonly StoreChange[],
    counters: readonly CounterChange[],
  ): void {
    this.#commit.writeFor(waiter, this.#reads.corrupt.withPreviousRows(changes), counters);
  }

  /**
   * Puts all writes made by the callback into one batch, so that a crash preserves all of them or
   * none.
   */
  atomically<T>(write: () => T): T {
    return this.#commit.atomically(write);
  }

  /** True if `get` can read synchronously during this tick, which it cannot during a reopen. */
  get isAvailable(): boolean {
    try {
      const probe = this.get(batchKey(0), true);
      if (isPromise(probe)) probe.then(noop, noop);
      return !isPromise(probe);
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      // Waiting would not help.
      return true;
    }
  }

  /** Resolves once `get` can read synchronously, unless storage is closed again at once. */
  async available(): Promise<void> {
    await this.get(batchKey(0));
  }

  /** Records the size of derived rows found at startup, which the integrity scan does not read. */
  countDerivedBytes(bytes: number): void {
    this.#reclaimer.derivedBytes += bytes;
  }

  /** Records that derived rows of about this size have been deleted. */
  countDerivedGarbage(bytes: number): void {
    this.#reclaimer.compactor.count(bytes, 0);
  }

  /** Resolves when all earlier writes are synced to disk. */
  sync(): Deferred<void> {
    return this.#commit.sync();
  }

  /**
   * Resolves when all earlier writes are visible to reads. Returns undefined if they already are.
   */
  readable(): Deferred<void> | undefined {
    return this.#commit.drain();
  }

  /** Resolves when all earlier writes have been synced or have failed. */
  settled(): Deferred<void> {
    return this.#commit.sync().then(noop, noop);
  }

  /** See `GroupCommit.syncWaitMs`. */
  get syncWaitMs(): number {
    return this.#commit.syncWaitMs;
  }

  setAppendfsync(mode: Appendfsync): void {
    this.#commit.setAppendfsync(mode);
  }

  /** Returns a cursor over unverified rows. Check each row with `verify` before using it. */
  cursor(range: KeyRange): Cursor {
    return this.#reads.cursor(range);
  }

  snapshot(): Snapshot {
    return this.#reads.snapshot();
  }

  /** Logs an integrity problem found by another component and marks the store as degraded. */
  reportProblem(problem: string): void {
    this.#check.reportProblem(problem);
  }

  /**
   * Returns true if the row's checksum is valid for this key. Otherwise records the row as corrupt.
   */
  verify(key: Buffer, row: Buffer): boolean {
    return this.#reads.verify(key, row);
  }

  /**
   * Returns the raw bytes of a row after `get` has failed with `corrupt`, or an empty buffer if
   * they are unreadable.
   */
  corruptRow(key: Buffer): Buffer {
    return this.#reads.corrupt.savedRow(key);
  }

  /** Rescans storage to rebuild counters that can no longer be maintained incrementally. */
  recount(): void {
    if (this.#phase === 'open') this.#check.recount();
  }

  /**
   * Waits for pending writes and closes storage. If `stop` is given and no batch has failed, writes
   * the clean shutdown marker. Later calls fail with `closed`.
   */
  close(stop?: { readonly epoch: number; readonly lastTimestamp: Timestamp }): Promise<void> {
    this.#closing ??= this.#close(stop);
    return this.#closing;
  }

  async #close(stop: { epoch: number; lastTimestamp: Timestamp } | undefined): Promise<void> {
    const last = this.#commit.sync();
    this.#commit.rejectWrites(new StoreError('closed'));
    const written = await last.then(
      () => true,
      () => false,
    );
    await this.#fence.stop();
    await this.#watermark.stop();
    await this.#check.stop();
    await this.#reclaimer.stop();
    if (stop !== undefined && written && this.#phase === 'open') await this.#writeMarker(stop);
    this.#phase = 'closed';
    this.#reads.resume();
    this.verified.resolve({ intact: false });
    await this.#storage.close();
  }

  async #writeMarker(stop: { epoch: number; lastTimestamp: Timestamp }): Promise<void> {
    const marker = { ...stop, lastBatch: this.lastBatch, bootNonce: this.bootNonce };
    try {
      await writeShutdownMarker(this.#storage.files, marker, this.#system.hashes.crc32);
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      this.#system.log.warning('could not write the clean shutdown marker', {
        message: error.message,
      });
    }
  }

  #openStorage(mode: OpenMode): Promise<OpenResult> {
    return this.#storage.open((error) => this.#commit.fail(error), mode);
  }

  #startReadOnly(check: BatchCheckResult, error: StoreError): void {
    this.#phase = 'fenced';
    this.#commit.resume(check.row);
    this.#commit.rejectWrites(new StoreError('full'));
    this.verified.resolve({ intact: false });
    this.#fence.startRecovery(error);
  }

  #startWritable(check: BatchCheckResult): void {
    this.#phase = 'open';
    this.sizeBytes();
    this.#commit.resume(check.row);
    this.#reclaimer.scanStarted();
    this.#check.start(check, (result) => this.#onScanFinished(result));
  }

  /**
   * After a clean scan, removes the `unread` marker so that a later crash is not attributed to
   * corrupt LevelDB files.
   */
  #onScanFinished(result: IntegrityResult): void {
    if (result.intact) this.#reclaimer.scanFinished();
    const settle = (): void => this.verified.resolve(result);
    if (result.intact) this.#storage.files.remove(unverifiedMarkerFileName).then(settle, settle);
    else settle();
  }

  #onDamage(problem: string): void {
    this.#check.suspect(problem);
    this.#options.onDamage?.();
    this.recount();
  }

  #beginFence(error: StoreError): void {
    this.#phase = 'fenced';
    this.#reopened = undefined;
    this.verified.resolve({ intact: false });
    this.#system.log.warning('a storage write failed; rejecting writes until storage is reopened', {
      message: error.message,
    });
    this.#options.onFence();
    this.#fence.startRecovery(error);
  }

  async #reopen(mode: OpenMode): Promise<void> {
    this.#reads.pause();
    await this.#check.stop();
    await this.#storage.close();
    const { dropped } = await this.#openStorage(mode);
    // The engine may have dropped the failed batch. The check below detects any further loss.
    for (const line of dropped)
      this.#system.log.warning('the storage engine dropped data during recovery', { line });
    const { crc32 } = this.#system.hashes;
    const check = await checkBatchRows(this.#storage, this.lastBatch, crc32);
    this.#check.recordOpenCheck(check);
    this.#reopened = check;
    this.#reads.resume();
    await this.space.measure();
  }

  #endFence(): void {
    if (this.#reopened === undefined) return;
    this.#startWritable(this.#reopened);
    this.#system.log.notice('storage reopened; accepting writes again');
    this.#options.onReopened?.();
  }
}
