/**
 * An engine that is closed and opened again before its history has grown long. LevelDB writes down
 * every table that comes or goes, and only a new opening leaves out what has gone (manifest.ts): in
 * a month of writes that can be half a gigabyte, which the next start would have to read.
 *
 * Clients hardly notice. Their writes go on into the commit log in front of the engine
 * (buffered-storage.ts), and reads of the engine wait until it is open: some 20 ms of processor
 * time and a few syncs of the disk. Cursors and snapshots would end with the opening, so first all
 * of them must have ended by themselves. New ones wait meanwhile, but not for long. If one is kept
 * longer than that, it is tried again later.
 */
import { StoreError } from '../../../base/errors.ts';
import { Deferred, type Later, nothing } from '../../../base/later.ts';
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

/** How long new cursors and batches wait until the running ones have ended. */
const drainMs = 100;

export interface RenewalOptions {
  readonly timers: Timers;
  /** How much history may come after an opening; as much as there was then is always allowed. */
  readonly historyBytesMax: number;
  /** On a disk with less room the engine is left open, because opening it takes some. */
  readonly roomBytes: number;
  /** How often the history is looked at. */
  readonly lookEveryMs: number;
  /** Throws a StoreError if the engine, just opened again, lacks what it had. */
  check(notes: OpenNotes): Promise<void>;
}

export class RenewedEngine implements Storage {
  readonly files: SmallFiles;
  readonly #engine: Engine;
  readonly #options: RenewalOptions;
  #onFailure: OnFailure = nothing;
  #looks: Timer | undefined;
  #renewal: Promise<void> | undefined;
  #firstHistoryBytes = 0;
  /** Calls, cursors and snapshots that have begun and not ended. */
  #running = 0;
  #ended = new Deferred<void>();
  /** What waits for the renewal, in its order; undefined: nothing needs to. */
  #waiting: (() => void)[] | undefined;
  /** Whether reads wait, too. */
  #isClosed = false;

  constructor(engine: Engine, options: RenewalOptions) {
    this.files = engine.files;
    this.#engine = engine;
    this.#options = options;
  }

  /** `onFailure` is called if the engine could not be opened again, or not as it was. */
  async open(onFailure: OnFailure = nothing, purpose: Purpose = 'writes'): Promise<OpenNotes> {
    const notes = await this.#engine.open(nothing, purpose);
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

  get(key: Buffer, isUrgent?: boolean): Later<Buffer | undefined> {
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

  /** Returns what ends it; only the first call counts. */
  #begin(): () => void {
    let isRunning = true;
    this.#running += 1;
    return () => {
      if (!isRunning) return;
      isRunning = false;
      this.#running -= 1;
      if (this.#running === 0) this.#ended.settle();
    };
  }

  #afterRenewal<T>(work: () => Later<T>): Promise<T> {
    return new Promise((settle) => {
      this.#waiting?.push(() => settle((async () => work())()));
    });
  }

  #look(): void {
    this.#renewal ??= this.#renewIfLong()
      .catch((error: unknown) => {
        if (!(error instanceof StoreError)) throw error;
        // As long as the engine is open, it can be tried again.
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
    // What is in its log would be read by the opening.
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
      // Not `full`: it must be opened again before anything can be read.
      throw new StoreError('io', `the engine was not opened again: ${error.message}`, error);
    }
  }

  /** Whether everything that runs has ended within `drainMs`. */
  async #haveEnded(): Promise<boolean> {
    this.#ended = new Deferred();
    if (this.#running === 0) return true;
    const timer = this.#options.timers.after(drainMs, () => this.#ended.settle());
    await this.#ended;
    timer.cancel();
    return this.#running === 0;
  }
}
