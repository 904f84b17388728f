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
import { Deferred, type MaybePromise, noop } from '../../base/later.ts';
import type { BackgroundThrottle } from '../../base/runtime/admission-controller.ts';
import type { WaitTracker } from '../../base/runtime/long-waits.ts';
import type { System } from '../../base/runtime/ports.ts';
import type { Timestamp } from '../../model/causal/stamp-clock.ts';
import type { Census } from './background-scan.ts';
import { Ballast } from './ballast.ts';
import type { Change, Sums, TallyChange } from './batch-row.ts';
import { CheckedReads } from './checked-reads.ts';
import { unreadName, Watermark, writeMarker } from './clean-stop.ts';
import type { DiskSpace } from './disk-space.ts';
import { Fence } from './fence.ts';
import { type FirstOpen, type OpenReport, openFirst } from './first-open.ts';
import { type Appendfsync, GroupCommit } from './group-commit.ts';
import { checkBatchRows, type OpenCheck } from './open-check.ts';
import { openFailure } from './open-failure.ts';
import { Reclaimer } from './reclaimer.ts';
import { SelfCheck, type Verdict } from './self-check.ts';
import type { Cursor, OpenNotes, Purpose, Range, Snapshot, Storage } from './storage.ts';
import type { Waiter } from './write-batch.ts';

export interface StoreOptions {
  readonly appendfsync: Appendfsync;
  /** Disk space reserved for recovering from a full disk. */
  readonly ballastBytes?: number;
  /** Opens storage even if its last batches went missing after a clean shutdown. */
  readonly salvages?: boolean;
  /** Returns the highest timestamp issued so far. */
  lastStamp(): Timestamp;
  /** Paces the background scan. */
  readonly background: BackgroundThrottle;
  readonly longWaits?: WaitTracker;
  /**
   * Starts a recount for a scan of this snapshot. The recount determines which counters each row
   * contributes to.
   */
  census(snapshot: Snapshot): Promise<Census>;
  /** Called before a batch is written. */
  beforeBatch?(): void;
  /** Called in the tick in which a batch fails, before its writers are notified. */
  onFence(): void;
  onReopened?(): void;
}

export type StoreState = 'ok' | 'checking' | 'degraded' | 'fenced';

/** Covers up to 16 MB of LevelDB logs, plus the MANIFEST and auxiliary files. */
const defaultBallastBytes = 24 * 1024 * 1024;
const sizeAgeMaxMs = 5000;

export class Store {
  /** Resolves when the integrity scan that follows `open` finishes or is aborted. */
  readonly verified = new Deferred<Verdict>();
  readonly bootNonce: number;
  readonly space: DiskSpace;
  readonly #storage: Storage;
  readonly #system: System;
  readonly #options: StoreOptions;
  readonly #commit: GroupCommit;
  readonly #check: SelfCheck;
  readonly #fence: Fence;
  readonly #ballast: Ballast;
  readonly #reclaimer: Reclaimer;
  readonly #watermark: Watermark;
  readonly #reads: CheckedReads;
  #phase: 'closed' | 'open' | 'fenced' = 'closed';
  /** Result of the check made when storage was reopened after a failed batch. */
  #reopened: OpenCheck | undefined;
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
      foundCorrupt: () => this.recount(),
    });
    this.#watermark = new Watermark(storage.files, system, this.bootNonce);
    this.#commit = new GroupCommit(storage, system, {
      appendfsync: options.appendfsync,
      lastStamp: () => options.lastStamp(),
      beforeBatch: () => options.beforeBatch?.(),
      throttle: () => this.space.throttle(),
      onCommitted: (number, { removedBytes, addedBytes }) => {
        this.#watermark.note(number);
        this.#reclaimer.compactor.count(removedBytes, addedBytes);
      },
      onFailed: (error) => this.#beginFence(error),
      longWaits: options.longWaits,
    });
    this.#check = new SelfCheck(storage, system, this.#commit, {
      // Compaction waits for the scan, so the scan is not slowed down on a full disk.
      background: {
        slice: () => (this.space.isNearlyFull ? Promise.resolve() : options.background.slice()),
      },
      slotsPerCursor: () => this.#reclaimer.slotsPerCursor,
      census: (snapshot) => options.census(snapshot),
      sound: (key, row) => {
        this.#reclaimer.scanned(key, row);
        if (this.#reads.isSound(key, row)) return true;
        this.#reads.foundCorrupt(key);
        return false;
      },
    });
    this.#ballast = new Ballast(storage, options.ballastBytes ?? defaultBallastBytes);
    this.#reclaimer = new Reclaimer(storage, system, {
      commit: this.#commit,
      ballast: this.#ballast,
      background: options.background,
      sizeBytes: () => this.sizeBytes(),
      isWritable: () => this.#phase === 'open',
      isScanning: () => this.#check.running,
    });
    this.space = this.#reclaimer.space;
    this.#fence = new Fence(storage.files, system, {
      ballast: this.#ballast,
      reopen: (purpose) => this.#reopen(purpose),
      remainsBytes: () => storage.remainsBytes(),
      onReady: () => this.#endFence(),
    });
  }

  get state(): StoreState {
    if (this.#phase === 'fenced') return 'fenced';
    if (this.#check.running) return 'checking';
    return this.#check.degraded || this.#reads.corrupt.count > 0 ? 'degraded' : 'ok';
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

  tally(index: number): number {
    return this.#commit.committed.tallies.get(index) ?? 0;
  }

  /** Count and XOR hash of all data and hint rows. */
  get sums(): Sums {
    const { count, low, high } = this.#commit.committed;
    return { count, low, high };
  }

  /** Returns the cached size on disk, which may be a few seconds old. */
  sizeBytes(): number {
    const nowMs = this.#system.clock.monotonicMs();
    if (this.#phase === 'open' && nowMs - this.#sizeReadAtMs > sizeAgeMaxMs) {
      this.#sizeReadAtMs = nowMs;
      this.#storage.sizeBytes().then(
        (bytes) => {
          this.#sizeBytes = bytes;
        },
        () => undefined,
      );
    }
    return this.#sizeBytes;
  }

  /**
   * Opens storage and removes the previous shutdown marker, returning it in the report. On a full
   * disk, the store starts read-only and stays fenced until space is available.
   */
  async open(): Promise<OpenReport> {
    try {
      const opened = await openFirst(this.#storage, this.#system, {
        salvages: this.#options.salvages === true,
        open: (purpose) => this.#openStorage(purpose),
        makeRoom: () => this.#ballast.remove(),
      });
      await this.#begin(opened);
      return opened.report;
    } catch (error) {
      throw openFailure(error);
    }
  }

  async #begin({ check, damaged, full }: FirstOpen): Promise<void> {
    try {
      for (const problem of damaged) this.#check.complain(problem);
      this.#check.adopt(check);
      this.#openedBatch = check.lastNumber;
      if (full === undefined) await this.#fence.makeFirstBallast();
      await this.space.start();
      if (full === undefined) this.#beginWork(check);
      else this.#beginFull(check, full);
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
  write(changes: readonly Change[], tallies: readonly TallyChange[] = []): Deferred<void> {
    return this.#commit.write(this.#reads.corrupt.complete(changes), tallies);
  }

  /** Like `write`, but notifies `waiter` instead of allocating a `Deferred`. */
  writeFor(waiter: Waiter, changes: readonly Change[], tallies: readonly TallyChange[]): void {
    this.#commit.writeFor(waiter, this.#reads.corrupt.complete(changes), tallies);
  }

  /**
   * Puts all writes made by the callback into one batch, so that a crash preserves all of them or
   * none.
   */
  asOne<T>(write: () => T): T {
    return this.#commit.asOne(write);
  }

  /** Resolves when all earlier writes are synced to disk. */
  sync(): Deferred<void> {
    return this.#commit.sync();
  }

  /**
   * Resolves when all earlier writes are visible to reads. Returns undefined if they already are.
   */
  readable(): Deferred<void> | undefined {
    return this.#commit.over();
  }

  /** Resolves when all earlier writes have been synced or have failed. */
  settled(): Deferred<void> {
    return this.#commit.sync().then(noop, noop);
  }

  setAppendfsync(mode: Appendfsync): void {
    this.#commit.setAppendfsync(mode);
  }

  /** Returns a cursor over unverified rows. Check each row with `verify` before using it. */
  cursor(range: Range): Cursor {
    return this.#reads.cursor(range);
  }

  snapshot(): Snapshot {
    return this.#reads.snapshot();
  }

  /** Logs an integrity problem found by another component and marks the store as degraded. */
  complain(problem: string): void {
    this.#check.complain(problem);
  }

  /**
   * Returns true if the row's checksum is valid for this key. Otherwise records the row as corrupt.
   */
  sound(key: Buffer, row: Buffer): boolean {
    return this.#reads.sound(key, row);
  }

  /**
   * Returns the raw bytes of a row after `get` has failed with `corrupt`, or an empty buffer if
   * they are unreadable.
   */
  corruptRow(key: Buffer): Buffer {
    return this.#reads.corrupt.rowOf(key);
  }

  /** Rescans storage to rebuild counters that can no longer be maintained incrementally. */
  recount(): void {
    if (this.#phase === 'open') this.#check.recount();
  }

  /**
   * Waits for pending writes and closes storage. If `stop` is given and no batch has failed, writes
   * the clean shutdown marker. Later calls fail with `closed`.
   */
  close(stop?: { readonly epoch: number; readonly lastStamp: Timestamp }): Promise<void> {
    this.#closing ??= this.#close(stop);
    return this.#closing;
  }

  async #close(stop: { epoch: number; lastStamp: Timestamp } | undefined): Promise<void> {
    const last = this.#commit.sync();
    this.#commit.refuse(new StoreError('closed'));
    const written = await last.then(
      () => true,
      () => false,
    );
    await this.#fence.stop();
    await this.#watermark.stop();
    await this.#check.stop();
    await this.#reclaimer.stop();
    if (stop !== undefined && written && this.#phase === 'open') await this.#leaveMarker(stop);
    this.#phase = 'closed';
    this.#reads.goOn();
    this.verified.resolve({ sound: false });
    await this.#storage.close();
  }

  async #leaveMarker(stop: { epoch: number; lastStamp: Timestamp }): Promise<void> {
    const marker = { ...stop, lastBatch: this.lastBatch, bootNonce: this.bootNonce };
    try {
      await writeMarker(this.#storage.files, marker, this.#system.hashes.crc32);
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      this.#system.log.warning('could not write the clean shutdown marker', {
        message: error.message,
      });
    }
  }

  #openStorage(purpose: Purpose): Promise<OpenNotes> {
    return this.#storage.open((error) => this.#commit.fail(error), purpose);
  }

  #beginFull(check: OpenCheck, error: StoreError): void {
    this.#phase = 'fenced';
    this.#commit.resume(check.row);
    this.#commit.refuse(new StoreError('full'));
    this.verified.resolve({ sound: false });
    this.#fence.begin(error);
  }

  #beginWork(check: OpenCheck): void {
    this.#phase = 'open';
    this.sizeBytes();
    this.#commit.resume(check.row);
    this.#reclaimer.scanStarted();
    this.#check.begin(check, (verdict) => this.#haveRead(verdict));
  }

  /**
   * After a clean scan, removes the `unread` marker so that a later crash is not attributed to
   * corrupt LevelDB files.
   */
  #haveRead(verdict: Verdict): void {
    if (verdict.sound) this.#reclaimer.scanFinished();
    const settle = (): void => this.verified.resolve(verdict);
    if (verdict.sound) this.#storage.files.remove(unreadName).then(settle, settle);
    else settle();
  }

  #beginFence(error: StoreError): void {
    this.#phase = 'fenced';
    this.#reopened = undefined;
    this.verified.resolve({ sound: false });
    this.#system.log.warning('a storage write failed; rejecting writes until storage is reopened', {
      message: error.message,
    });
    this.#options.onFence();
    this.#fence.begin(error);
  }

  async #reopen(purpose: Purpose): Promise<void> {
    this.#reads.wait();
    await this.#check.stop();
    await this.#storage.close();
    const { dropped } = await this.#openStorage(purpose);
    // The engine may have dropped the failed batch. The check below detects any further loss.
    for (const line of dropped)
      this.#system.log.warning('the storage engine dropped data during recovery', { line });
    const { crc32 } = this.#system.hashes;
    const check = await checkBatchRows(this.#storage, this.lastBatch, crc32);
    this.#check.adopt(check);
    this.#reopened = check;
    this.#reads.goOn();
    await this.space.measure();
  }

  #endFence(): void {
    if (this.#reopened === undefined) return;
    this.#beginWork(this.#reopened);
    this.#system.log.notice('storage reopened; accepting writes again');
    this.#options.onReopened?.();
  }
}
