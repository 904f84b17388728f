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
import { Deferred, type MaybePromise, noop } from '../../../base/maybe-promise.ts';
import type { Timer, Timers } from '../../../base/runtime/interfaces.ts';
import type {
  Cursor,
  DataFiles,
  KeyRange,
  OpenMode,
  OpenResult,
  RowChange,
  Snapshot,
  Storage,
  StorageEngine,
  StorageFailureHandler,
} from '../storage.ts';
import { deferredCursor, deferredSnapshot } from './deferred-views.ts';

/** Maximum time that new cursors and batches are blocked while active ones drain. */
const drainMs = 100;

export interface ReopenOptions {
  readonly timers: Timers;
  /**
   * MANIFEST growth that triggers a reopen. The file may always grow to twice its size after the
   * last open.
   */
  readonly maxManifestBytes: number;
  /** Reopening needs disk space, so it is skipped when less than this is free. */
  readonly minFreeBytes: number;
  /** Interval between checks of the MANIFEST size. */
  readonly checkIntervalMs: number;
  /** Called after a reopen. Throws a `StoreError` if the engine has lost data. */
  check(result: OpenResult): Promise<void>;
}

export class ReopeningEngine implements Storage {
  readonly files: DataFiles;
  readonly #engine: StorageEngine;
  readonly #options: ReopenOptions;
  #onFailure: StorageFailureHandler = noop;
  #checkTimer: Timer | undefined;
  #reopening: Promise<void> | undefined;
  #initialManifestBytes = 0;
  /** Number of in-flight calls, open cursors and open snapshots. */
  #running = 0;
  #drained = new Deferred<void>();
  /**
   * Operations waiting for the reopen, in arrival order. Undefined while operations are not
   * blocked.
   */
  #waiting: (() => void)[] | undefined;
  /** True while the engine is closed, when point reads must wait too. */
  #isClosed = false;

  constructor(engine: StorageEngine, options: ReopenOptions) {
    this.files = engine.files;
    this.#engine = engine;
    this.#options = options;
  }

  /** `onFailure` is called if a later reopen fails or loses data. */
  async open(
    onFailure: StorageFailureHandler = noop,
    purpose: OpenMode = 'writes',
  ): Promise<OpenResult> {
    const result = await this.#engine.open(noop, purpose);
    this.#onFailure = onFailure;
    this.#initialManifestBytes = await this.#engine.manifestBytes();
    const { timers, checkIntervalMs } = this.#options;
    this.#checkTimer = timers.every(checkIntervalMs, () => this.#poll());
    return result;
  }

  async close(): Promise<void> {
    this.#checkTimer?.cancel();
    await this.#reopening;
    await this.#engine.close();
  }

  recent(): undefined {}

  get(key: Buffer, isUrgent?: boolean): MaybePromise<Buffer | undefined> {
    if (!this.#isClosed) return this.#engine.get(key, isUrgent);
    return this.#afterReopen(() => this.#engine.get(key));
  }

  batch(changes: readonly RowChange[], sync: boolean): Promise<void> {
    return this.#call(() => this.#engine.batch(changes, sync));
  }

  sync(): Promise<void> {
    return this.#call(() => this.#engine.sync());
  }

  compact(range: KeyRange): Promise<void> {
    return this.#call(() => this.#engine.compact(range));
  }

  convertRows(): Promise<boolean> {
    return this.#call(async () => this.#engine.convertRows?.() ?? false);
  }

  consolidate(): Promise<void> {
    return this.#call(() => this.#engine.consolidate());
  }

  get sizeScale(): number | undefined {
    return this.#engine.sizeScale;
  }

  consolidationBytes(): Promise<number> {
    return this.#engine.consolidationBytes();
  }

  sizeBytes(): Promise<number> {
    return this.#engine.sizeBytes();
  }

  onDamage(listener: (problem: string) => void): void {
    this.#engine.onDamage?.(listener);
  }

  onLargeRow(listener: (bytes: number) => void): void {
    this.#engine.onLargeRow?.(listener);
  }

  orphanedBytes(): Promise<number> {
    return this.#engine.orphanedBytes();
  }

  cursor(range: KeyRange): Cursor {
    if (this.#waiting !== undefined)
      return deferredCursor(this.#afterReopen(() => this.cursor(range)));
    const cursor = this.#engine.cursor(range);
    const end = this.#trackOperation();
    return { next: (count) => cursor.next(count), close: () => cursor.close().finally(end) };
  }

  snapshot(): Snapshot {
    if (this.#waiting !== undefined)
      return deferredSnapshot(this.#afterReopen(() => this.snapshot()));
    const snapshot = this.#engine.snapshot();
    const end = this.#trackOperation();
    return {
      get: (key) => snapshot.get(key),
      cursor: (range) => snapshot.cursor(range),
      close: () => snapshot.close().finally(end),
    };
  }

  #call<T>(work: () => Promise<T>): Promise<T> {
    if (this.#waiting !== undefined) return this.#afterReopen(() => this.#call(work));
    return work().finally(this.#trackOperation());
  }

  /** Registers an active operation and returns an idempotent function that ends it. */
  #trackOperation(): () => void {
    let isRunning = true;
    this.#running += 1;
    return () => {
      if (!isRunning) return;
      isRunning = false;
      this.#running -= 1;
      if (this.#running === 0) this.#drained.resolve();
    };
  }

  #afterReopen<T>(work: () => MaybePromise<T>): Promise<T> {
    return new Promise((resolve) => {
      this.#waiting?.push(() => resolve((async () => work())()));
    });
  }

  #poll(): void {
    this.#reopening ??= this.#reopenIfNeeded()
      .catch((error: unknown) => {
        if (!(error instanceof StoreError)) throw error;
        // A failure before the engine was closed is harmless: the next check retries.
        if (this.#isClosed) this.#onFailure(error);
      })
      .finally(() => {
        this.#reopening = undefined;
        const waiting = this.#waiting ?? [];
        this.#waiting = undefined;
        this.#isClosed = false;
        for (const resume of waiting) resume();
      });
  }

  async #reopenIfNeeded(): Promise<void> {
    if ((await this.files.freeBytes()) < this.#options.minFreeBytes) return;
    const first = this.#initialManifestBytes;
    const maxBytes = first + Math.max(first, this.#options.maxManifestBytes);
    if ((await this.#engine.manifestBytes()) <= maxBytes) return;
    // Flush the memtable first so that the reopen has no log to replay.
    await this.#engine.flush();
    this.#waiting = [];
    if (!(await this.#drain())) return;
    this.#isClosed = true;
    await this.#engine.close();
    try {
      await this.#options.check(await this.#engine.open());
      this.#initialManifestBytes = await this.#engine.manifestBytes();
    } catch (error) {
      await this.#engine.close();
      if (!(error instanceof StoreError)) throw error;
      // Never report `full` here: that would imply that the engine is still open for reads.
      throw new StoreError('io', `could not reopen the storage engine: ${error.message}`, error);
    }
  }

  /** Waits up to `drainMs` for active operations. Returns true if all of them finished. */
  async #drain(): Promise<boolean> {
    this.#drained = new Deferred();
    if (this.#running === 0) return true;
    const timer = this.#options.timers.after(drainMs, () => this.#drained.resolve());
    await this.#drained;
    timer.cancel();
    return this.#running === 0;
  }
}
