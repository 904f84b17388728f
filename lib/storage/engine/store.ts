/**
 * Makes the map trustworthy, because LevelDB may lose, revert or corrupt data without an error
 * (rule: storage is not trusted). Every row is checked when it is read, every batch stores what the
 * map must contain, and after a failed batch nothing is acknowledged until the map was reopened and
 * checked.
 *
 *   ok        reads and writes
 *   checking  the same, while a scan in the background reads everything once
 *   degraded  the same, but something was lost or is corrupt
 *   fenced    reads only, until the map was reopened; on a full disk that takes room
 *
 * Rows are sealed (`row.ts`), those of the agenda empty. Reads see only committed rows (rule:
 * committed reads).
 */
import { emptyBytes } from '../../base/bytes.ts';
import { StoreError } from '../../base/errors.ts';
import { Deferred, type Later, nothing } from '../../base/later.ts';
import type { Background } from '../../base/runtime/admission-controller.ts';
import type { LongWaits } from '../../base/runtime/long-waits.ts';
import type { System } from '../../base/runtime/ports.ts';
import type { Stamp } from '../../model/causal/stamp-clock.ts';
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
  /** Room kept for recovering from a full disk. */
  readonly ballastBytes?: number;
  /** Opens the map also if its end was lost after a clean stop. */
  readonly salvages?: boolean;
  /** The highest stamp given out so far. */
  lastStamp(): Stamp;
  /** Paces the background scan. */
  readonly background: Background;
  readonly longWaits?: LongWaits;
  /** Makes the census for a scan of this snapshot: which tallies each row counts for. */
  census(snapshot: Snapshot): Promise<Census>;
  /** Called before a batch is written. */
  beforeBatch?(): void;
  /** Called in the turn in which a batch failed, before its writers are told. */
  onFence(): void;
  onReopened?(): void;
}

export type StoreState = 'ok' | 'checking' | 'degraded' | 'fenced';

/** LevelDB's log has up to 16 MB; its MANIFEST and the small files come on top. */
const defaultBallastBytes = 24 * 1024 * 1024;
const sizeAgeMaxMs = 5000;

export class Store {
  /** Settles when the scan after `open` has finished, or can no longer. */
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
  /** What was found when the map was opened again after a failed batch. */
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

  /** How many batches were written since the start. */
  get batches(): number {
    return this.#commit.batches;
  }

  /** The number of the latest batch. */
  get lastBatch(): number {
    return this.#commit.committed.number;
  }

  /** The number of the latest batch on the disk when this process opened it. */
  get openedBatch(): number {
    return this.#openedBatch;
  }

  /** The number of the latest batch that this process has synced; 0: none. */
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

  /** The sums of all data and hint rows. */
  get sums(): Sums {
    const { count, low, high } = this.#commit.committed;
    return { count, low, high };
  }

  /** Bytes on disk, some seconds old. */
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
   * Opens the map and removes the marker of the last stop, which is in the report. On a full disk
   * the map can be read, and the fence waits for room.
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

  /** The sealed row. Throws, or fails later, with `corrupt`, `io` or `closed`. See `Storage`. */
  get(key: Buffer, isUrgent?: boolean): Later<Buffer | undefined> {
    return this.#reads.get(key, isUrgent);
  }

  /**
   * The sealed row if it was written lately and is in memory, as a view for this turn. Empty if it
   * was deleted; undefined if `get` must be asked.
   */
  recent(key: Buffer): Buffer | undefined {
    const row = this.#storage.recent(key);
    return row === 'deleted' ? emptyBytes : row;
  }

  /**
   * The caller must not change keys and new rows until the write settles; previous rows are
   * borrowed.
   */
  write(changes: readonly Change[], tallies: readonly TallyChange[] = []): Deferred<void> {
    return this.#commit.write(this.#reads.corrupt.complete(changes), tallies);
  }

  /** As `write`, but tells `waiter` instead of making a Deferred. */
  writeFor(waiter: Waiter, changes: readonly Change[], tallies: readonly TallyChange[]): void {
    this.#commit.writeFor(waiter, this.#reads.corrupt.complete(changes), tallies);
  }

  /** A crash leaves all that `write` writes, or nothing of it. */
  asOne<T>(write: () => T): T {
    return this.#commit.asOne(write);
  }

  /** Settles when everything written so far is on the disk. */
  sync(): Deferred<void> {
    return this.#commit.sync();
  }

  /** Settles when every write so far is there to be read; undefined: all are. */
  readable(): Deferred<void> | undefined {
    return this.#commit.over();
  }

  /** Settles when every write so far has succeeded or failed. */
  settled(): Deferred<void> {
    return this.#commit.sync().then(nothing, nothing);
  }

  setAppendfsync(mode: Appendfsync): void {
    this.#commit.setAppendfsync(mode);
  }

  /** Rows as they are on the disk: check each with `sound` before using it. */
  cursor(range: Range): Cursor {
    return this.#reads.cursor(range);
  }

  snapshot(): Snapshot {
    return this.#reads.snapshot();
  }

  /** Reports a problem with the map that was found elsewhere. */
  complain(problem: string): void {
    this.#check.complain(problem);
  }

  /** Whether this sealed row is what was written under this key; counts it if not. */
  sound(key: Buffer, row: Buffer): boolean {
    return this.#reads.sound(key, row);
  }

  /**
   * The row as it is on the disk, after `get` has failed with `corrupt`; empty if it cannot be
   * read.
   */
  corruptRow(key: Buffer): Buffer {
    return this.#reads.corrupt.rowOf(key);
  }

  /** Reads everything once more, because the tallies no longer follow from the writes. */
  recount(): void {
    if (this.#phase === 'open') this.#check.recount();
  }

  /**
   * Waits for the writes so far. With `stop` it leaves the marker of a clean stop, unless a batch
   * has failed. Afterwards everything fails with `closed`.
   */
  close(stop?: { readonly epoch: number; readonly lastStamp: Stamp }): Promise<void> {
    this.#closing ??= this.#close(stop);
    return this.#closing;
  }

  async #close(stop: { epoch: number; lastStamp: Stamp } | undefined): Promise<void> {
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
    this.verified.settle({ sound: false });
    await this.#storage.close();
  }

  async #leaveMarker(stop: { epoch: number; lastStamp: Stamp }): Promise<void> {
    const marker = { ...stop, lastBatch: this.lastBatch, bootNonce: this.bootNonce };
    try {
      await writeMarker(this.#storage.files, marker, this.#system.hashes.crc32);
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      this.#system.log.warning('no marker of a clean stop', { message: error.message });
    }
  }

  #openStorage(purpose: Purpose): Promise<OpenNotes> {
    return this.#storage.open((error) => this.#commit.fail(error), purpose);
  }

  #beginFull(check: OpenCheck, error: StoreError): void {
    this.#phase = 'fenced';
    this.#commit.resume(check.row);
    this.#commit.refuse(new StoreError('full'));
    this.verified.settle({ sound: false });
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
   * Everything was read and is sound, so a later death of this process will not be blamed on the
   * engine.
   */
  #haveRead(verdict: Verdict): void {
    if (verdict.sound) this.#reclaimer.scanFinished();
    const settle = (): void => this.verified.settle(verdict);
    if (verdict.sound) this.#storage.files.remove(unreadName).then(settle, settle);
    else settle();
  }

  #beginFence(error: StoreError): void {
    this.#phase = 'fenced';
    this.#reopened = undefined;
    this.verified.settle({ sound: false });
    this.#system.log.warning('a batch failed: writes are refused', { message: error.message });
    this.#options.onFence();
    this.#fence.begin(error);
  }

  async #reopen(purpose: Purpose): Promise<void> {
    this.#reads.wait();
    await this.#check.stop();
    await this.#storage.close();
    const { dropped } = await this.#openStorage(purpose);
    // The engine may have dropped the failed batch; the check shows whether it was more.
    for (const line of dropped) this.#system.log.warning('the engine dropped data', { line });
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
    this.#system.log.notice('the storage has been opened again: writes are taken');
    this.#options.onReopened?.();
  }
}
