/** Point reads, cursors and snapshots of LevelDB. */
import type { ClassicLevel, Iterator as LevelIterator } from 'classic-level';
import { emptyBytes, view } from '../../../base/bytes.ts';
import { StoreError } from '../../../base/errors.ts';
import { isPromise, type MaybePromise } from '../../../base/maybe-promise.ts';
import type { System, Timers } from '../../../base/runtime/interfaces.ts';
import { yieldToEventLoop } from '../../../base/runtime/time-slicing.ts';
import { keySuccessor } from '../keys.ts';
import type { Cursor, KeyRange, Snapshot, StorageEntry } from '../storage.ts';
import { toStoreError } from './disk-files.ts';
import type { LiveTables, SortedRun } from './live-tables.ts';
import { RangeCheck } from './range-check.ts';
import { ReadLatency } from './read-latency.ts';
import type { ReadBurst, TableGuard } from './table-guard.ts';
import { runReads } from './table-reader.ts';

export type Level = ClassicLevel<Buffer, Buffer>;
type LevelSnapshot = ReturnType<Level['snapshot']>;

/** Approximate limit on the bytes that a cursor fetches per call. */
const maxCursorBytes = 64 * 1024;
/**
 * The LevelDB binding allocates memory for every requested row and frees it only in a full garbage
 * collection. With one cursor per small hash, that can reach a gigabyte. Cursors therefore start
 * with a small page and grow it on each call.
 */
const maxFirstRows = 64;
const rowsGrowth = 4;
/** Verifying this many pieces of a range takes about a millisecond. */
const stepsPerSlice = 32;

/**
 * The LevelDB binding leaks its copy of every empty value, and all cleanup index entries are empty.
 * An empty row is therefore stored as a single zero byte, which is never a valid row otherwise.
 */
const emptyValue = Buffer.of(0);

export function toLevelValue(row: Buffer): Buffer {
  return row.length === 0 ? emptyValue : row;
}

/** Reverses `toLevelValue`. Older data may also contain values that really are empty. */
function fromLevelValue(value: Buffer): Buffer {
  return value.length === 1 && value[0] === 0 ? emptyBytes : fromNative(value);
}

/** V8 gives an addon's buffers a second shape, for which it would recompile every function on bytes. */
function fromNative(bytes: Buffer): Buffer {
  return view(bytes, 0, bytes.length);
}

/** An open database. Every read of it goes through the guard. */
export class OpenLevel {
  readonly level: Level;
  readonly guard: TableGuard;
  readonly timers: Timers;
  readonly #tables: LiveTables;
  readonly #latency: ReadLatency;
  /** The point reads that have not reached LevelDB yet. */
  readonly #reads = new Set<Promise<unknown>>();
  #burst: ReadBurst | undefined;
  #isClosed = false;

  constructor(
    level: Level,
    guard: TableGuard,
    tables: LiveTables,
    { clock, timers }: Pick<System, 'clock' | 'timers'>,
  ) {
    this.timers = timers;
    this.level = level;
    this.guard = guard;
    this.#tables = tables;
    this.#latency = new ReadLatency(clock);
  }

  get runs(): readonly SortedRun[] {
    if (this.#isClosed) throw new StoreError('closed');
    return this.#tables.current();
  }

  #currentBurst(): ReadBurst {
    if (this.#burst !== undefined && !this.#isClosed) return this.#burst;
    this.#burst = { runs: this.runs, verified: new Set() };
    void Promise.resolve().then(() => {
      this.#burst = undefined;
    });
    return this.#burst;
  }

  get(key: Buffer, isUrgent: boolean): MaybePromise<Buffer | undefined> {
    try {
      const checked = runReads(this.guard.checkKey(this.#currentBurst(), key, isUrgent));
      if (isPromise(checked)) return this.#getAfter(checked, key);
      if (!this.#latency.allowsSync(isUrgent)) return this.#getAsync(key, undefined);
      const value = this.#latency.measure(() => this.level.getSync(key));
      return value && fromLevelValue(value);
    } catch (error) {
      throw toStoreError(error);
    }
  }

  /** Returns the value as of this call, although later batches may be written during the check. */
  #getAfter(checked: PromiseLike<void>, key: Buffer): Promise<Buffer | undefined> {
    const snapshot = this.level.snapshot();
    const read = Promise.resolve(checked)
      .then(() => this.#getAsync(key, snapshot))
      .finally(() => {
        this.#reads.delete(read);
        return snapshot.close();
      });
    this.#reads.add(read);
    return read;
  }

  async getInSnapshot(key: Buffer, snapshot: LevelSnapshot): Promise<Buffer | undefined> {
    await runReads(this.guard.checkKey(this.#currentBurst(), key, false));
    return this.#getAsync(key, snapshot);
  }

  async #getAsync(key: Buffer, snapshot: LevelSnapshot | undefined): Promise<Buffer | undefined> {
    try {
      const value = await this.level.get(key, snapshot === undefined ? {} : { snapshot });
      return value && fromLevelValue(value);
    } catch (error) {
      throw toStoreError(error);
    }
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#tables.close();
    await Promise.allSettled(this.#reads);
    await this.level.close();
  }
}

/** A point-in-time snapshot of LevelDB. */
export class LevelView implements Snapshot {
  readonly #open: OpenLevel;
  readonly #snapshot: LevelSnapshot;

  constructor(open: OpenLevel) {
    this.#open = open;
    this.#snapshot = open.level.snapshot();
  }

  get(key: Buffer): Promise<Buffer | undefined> {
    return this.#open.getInSnapshot(key, this.#snapshot);
  }

  cursor(range: KeyRange): Cursor {
    return new LevelCursor(this.#open, range, this.#snapshot);
  }

  async close(): Promise<void> {
    await this.#snapshot.close();
  }
}

/**
 * Verifies the blocks of each page before LevelDB reads them. LevelDB goes further than expected if it
 * skips many deleted rows. Those blocks are verified afterwards, and the page is read again if one
 * needed a correction.
 */
export class LevelCursor implements Cursor {
  readonly #open: OpenLevel;
  readonly #snapshot: LevelSnapshot;
  readonly #ownsSnapshot: boolean;
  #range: KeyRange;
  #iterator: LevelIterator<Level, Buffer, Buffer>;
  #check: RangeCheck;
  #lastKey: Buffer | undefined;
  #maxRows = maxFirstRows;

  constructor(open: OpenLevel, range: KeyRange, snapshot: LevelSnapshot | undefined) {
    this.#open = open;
    this.#range = range;
    this.#ownsSnapshot = snapshot === undefined;
    try {
      this.#snapshot = snapshot ?? open.level.snapshot();
      [this.#iterator, this.#check] = this.#start();
    } catch (error) {
      throw toStoreError(error);
    }
  }

  #start(): [LevelIterator<Level, Buffer, Buffer>, RangeCheck] {
    const { guard, level, runs } = this.#open;
    const range = this.#range;
    const iterator = level.iterator<Buffer, Buffer>({
      gte: range.from,
      lt: range.to,
      reverse: range.reverse ?? false,
      values: range.keysOnly !== true,
      fillCache: false,
      highWaterMarkBytes: maxCursorBytes,
      snapshot: this.#snapshot,
    });
    // Only the scans that look for damage use snapshots.
    return [iterator, new RangeCheck(guard, runs, range, !this.#ownsSnapshot)];
  }

  async next(count: number): Promise<readonly StorageEntry[]> {
    const pageSize = Math.min(count, this.#maxRows);
    this.#maxRows = Math.max(this.#maxRows, pageSize * rowsGrowth);
    try {
      const entries = await this.#readPage(pageSize);
      return entries.map(([key, value]) => ({
        key: fromNative(key),
        value: value === undefined ? emptyBytes : fromLevelValue(value),
      }));
    } catch (error) {
      throw toStoreError(error);
    }
  }

  async #readPage(size: number): Promise<readonly [Buffer, Buffer][]> {
    const { guard } = this.#open;
    // Half of the entries may be replaced or deleted ones.
    await this.#checkUntil(() => this.#check.isAhead(2 * size, 2 * maxCursorBytes, this.#lastKey));
    const { corrections } = guard;
    const [page] = await Promise.allSettled([this.#iterator.nextv(size)]);
    const lastKey = page.status === 'fulfilled' ? page.value.at(-1)?.[0] : undefined;
    const error = page.status === 'rejected' ? toStoreError(page.reason) : undefined;
    if (error === undefined || error.code === 'corrupt')
      await this.#checkUntil(() => this.#check.covers(lastKey));
    if (guard.corrections !== corrections) {
      await this.#restart();
      return this.#readPage(size);
    }
    if (page.status === 'rejected') throw error;
    this.#lastKey = lastKey ?? this.#lastKey;
    return page.value;
  }

  async #checkUntil(isDone: () => boolean): Promise<void> {
    for (let steps = 1; !isDone(); steps += 1) {
      const step = this.#check.step();
      if (isPromise(step)) await step;
      else if (steps % stepsPerSlice === 0) await yieldToEventLoop(this.#open.timers);
    }
  }

  async #restart(): Promise<void> {
    await this.#iterator.close();
    const [key, range] = [this.#lastKey, this.#range];
    if (key !== undefined)
      this.#range = range.reverse ? { ...range, to: key } : { ...range, from: keySuccessor(key) };
    [this.#iterator, this.#check] = this.#start();
  }

  async close(): Promise<void> {
    await this.#iterator.close();
    if (this.#ownsSnapshot) await this.#snapshot.close();
  }
}
