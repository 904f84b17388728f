/**
 * Periodically reopens the engine to keep its MANIFEST small. LevelDB logs every table that it
 * creates or deletes, and drops obsolete entries only on open (manifest.ts). A month of writes can
 * leave half a gigabyte for the next startup to read.
 *
 * Clients hardly notice. Writes continue into the commit log (buffered-storage.ts), and engine
 * reads wait for about 20 ms of CPU time plus a few fsyncs. Reopening would invalidate cursors and
 * snapshots, so open ones are drained first while new ones wait. If draining times out, the reopen
 * is retried later.
 */
import { StoreError } from '../../../base/errors.ts';
import { Deferred, type MaybePromise, noop } from '../../../base/later.ts';
import type { Timer, Timers } from '../../../base/runtime/ports.ts';
import type {
  Cursor,
  Engine,
  OnFailure,
  OpenNotes,
  Purpose,
  Range,
  RowChange,
  SmallFiles,
  Snapshot,
  Storage,
} from '../storage.ts';
import { lateCursor, lateSnapshot } from './late-views.ts';

/** Maximum time that new cursors and batches are blocked while active ones drain. */
const drainMs = 100;

export interface RenewalOptions {
  readonly timers: Timers;
  /**
   * MANIFEST growth that triggers a reopen. The file may always grow to twice its size after the
   * last open.
   */
  readonly historyBytesMax: number;
  /** Reopening needs disk space, so it is skipped when less than this is free. */
  readonly roomBytes: number;
  /** Interval between checks of the MANIFEST size. */
  readonly lookEveryMs: number;
  /** Called after a reopen. Throws a `StoreError` if the engine has lost data. */
  check(notes: OpenNotes): Promise<void>;
}

export class RenewedEngine implements Storage {
  readonly files: SmallFiles;
  readonly #engine: Engine;
  readonly #options: RenewalOptions;
  #onFailure: OnFailure = noop;
  #looks: Timer | undefined;
  #renewal: Promise<void> | undefined;
  #firstHistoryBytes = 0;
  /** Number of in-flight calls, open cursors and open snapshots. */
  #running = 0;
  #ended = new Deferred<void>();
  /**
   * Operations waiting for the reopen, in arrival order. Undefined while operations are not
   * blocked.
   */
  #waiting: (() => void)[] | undefined;
  /** True while the engine is closed, when point reads must wait too. */
  #isClosed = false;

  constructor(engine: Engine, options: RenewalOptions) {
    this.files = engine.files;
    this.#engine = engine;
    this.#options = options;
  }

  /** `onFailure` is called if a later reopen fails or loses data. */
  async open(onFailure: OnFailure = noop, purpose: Purpose = 'writes'): Promise<OpenNotes> {
    const notes = await this.#engine.open(noop, purpose);
    this.#onFailure = onFailure;
    this.#firstHistoryBytes = await this.#engine.historyBytes();
    const { timers, lookEveryMs } = this.#options;
    this.#looks = timers.every(lookEveryMs, () => this.#look());
    return notes;
  }

  async close(): Promise<void> {
    this.#looks?.cancel();
    await this.#renewal;
    await this.#engine.close();
  }

  recent(): undefined {}

  get(key: Buffer, isUrgent?: boolean): MaybePromise<Buffer | undefined> {
    if (!this.#isClosed) return this.#engine.get(key, isUrgent);
    return this.#afterRenewal(() => this.#engine.get(key));
  }

  batch(changes: readonly RowChange[], sync: boolean): Promise<void> {
    return this.#call(() => this.#engine.batch(changes, sync));
  }

  sync(): Promise<void> {
    return this.#call(() => this.#engine.sync());
  }

  compact(range: Range): Promise<void> {
    return this.#call(() => this.#engine.compact(range));
  }

  checkpoint(): Promise<void> {
    return this.#call(() => this.#engine.checkpoint());
  }

  checkpointBytes(): Promise<number> {
    return this.#engine.checkpointBytes();
  }

  sizeBytes(): Promise<number> {
    return this.#engine.sizeBytes();
  }

  remainsBytes(): Promise<number> {
    return this.#engine.remainsBytes();
  }

  cursor(range: Range): Cursor {
    if (this.#waiting !== undefined)
      return lateCursor(this.#afterRenewal(() => this.cursor(range)));
    const cursor = this.#engine.cursor(range);
    const end = this.#begin();
    return { next: (count) => cursor.next(count), close: () => cursor.close().finally(end) };
  }

  snapshot(): Snapshot {
    if (this.#waiting !== undefined) return lateSnapshot(this.#afterRenewal(() => this.snapshot()));
    const snapshot = this.#engine.snapshot();
    const end = this.#begin();
    return {
      get: (key) => snapshot.get(key),
      cursor: (range) => snapshot.cursor(range),
      close: () => snapshot.close().finally(end),
    };
  }

  #call(work: () => Promise<void>): Promise<void> {
    if (this.#waiting !== undefined) return this.#afterRenewal(() => this.#call(work));
    return work().finally(this.#begin());
  }

  /** Registers an active operation and returns an idempotent function that ends it. */
  #begin(): () => void {
    let isRunning = true;
    this.#running += 1;
    return () => {
      if (!isRunning) return;
      isRunning = false;
      this.#running -= 1;
      if (this.#running === 0) this.#ended.resolve();
    };
  }

  #afterRenewal<T>(work: () => MaybePromise<T>): Promise<T> {
    return new Promise((settle) => {
      this.#waiting?.push(() => settle((async () => work())()));
    });
  }

  #look(): void {
    this.#renewal ??= this.#renewIfLong()
      .catch((error: unknown) => {
        if (!(error instanceof StoreError)) throw error;
        // A failure before the engine was closed is harmless: the next check retries.
        if (this.#isClosed) this.#onFailure(error);
      })
      .finally(() => {
        this.#renewal = undefined;
        const waiting = this.#waiting ?? [];
        this.#waiting = undefined;
        this.#isClosed = false;
        for (const go of waiting) go();
      });
  }

  async #renewIfLong(): Promise<void> {
    if ((await this.files.freeBytes()) < this.#options.roomBytes) return;
    const first = this.#firstHistoryBytes;
    const bytesMax = first + Math.max(first, this.#options.historyBytesMax);
    if ((await this.#engine.historyBytes()) <= bytesMax) return;
    // Flush the memtable first so that the reopen has no log to replay.
    await this.#engine.flush();
    this.#waiting = [];
    if (!(await this.#haveEnded())) return;
    this.#isClosed = true;
    await this.#engine.close();
    try {
      await this.#options.check(await this.#engine.open());
      this.#firstHistoryBytes = await this.#engine.historyBytes();
    } catch (error) {
      await this.#engine.close();
      if (!(error instanceof StoreError)) throw error;
      // Never report `full` here: that would imply that the engine is still open for reads.
      throw new StoreError('io', `could not reopen the storage engine: ${error.message}`, error);
    }
  }

  /** Waits up to `drainMs` for active operations. Returns true if all of them finished. */
  async #haveEnded(): Promise<boolean> {
    this.#ended = new Deferred();
    if (this.#running === 0) return true;
    const timer = this.#options.timers.after(drainMs, () => this.#ended.resolve());
    await this.#ended;
    timer.cancel();
    return this.#running === 0;
  }
}
