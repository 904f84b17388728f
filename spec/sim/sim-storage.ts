/**
 * A deterministic in-memory storage engine that can be crashed, filled and corrupted. The object
 * represents the disk, so it outlives the process. After `crash`, calls in flight never complete
 * and the storage can be opened again.
 *
 * As in LevelDB, the data is a base map plus a log of batches. A process crash keeps the whole log;
 * a power failure keeps a random prefix of the unsynced batches, never an arbitrary subset. Recent
 * batches stay in the log even when synced, so that they can be damaged. The running process's view
 * (`#view`) can differ from the result of recovery, which is how LevelDB silently loses data.
 */

import { emptyBytes, fromMapKey, mapKey, ownedCopy } from '../../lib/base/bytes.ts';
import { StoreError } from '../../lib/base/errors.ts';
import type { MaybePromise } from '../../lib/base/maybe-promise.ts';
import type { Random, Timers } from '../../lib/base/runtime/interfaces.ts';
import { keyFamilies } from '../../lib/storage/engine/keys.ts';
import type {
  Cursor,
  KeyRange,
  OpenResult,
  RowChange,
  Snapshot,
  StorageEngine,
  StorageEntry,
} from '../../lib/storage/engine/storage.ts';
import { SimFiles } from './sim-files.ts';
import { type FrozenMap, SortedMap } from './sorted-map.ts';

interface LoggedBatch {
  readonly changes: readonly (readonly [key: string, row: Buffer | undefined])[];
  readonly bytes: number;
  synced: boolean;
  /** True if recovery will drop this batch. */
  unrecoverable: boolean;
}

/** Number of recent batches that stay in the log, where they can be damaged. */
const logBatches = 32;
const openSpaceBytes = 4096;

export interface SimStorageOptions {
  /** Maximum latency of one call. */
  readonly maxDelayMs?: number;
}

export class SimStorage implements StorageEngine {
  readonly files: SimFiles;
  readonly #timers: Timers;
  readonly #random: Random;
  readonly #maxDelayMs: number;
  #base = new SortedMap();
  #log: LoggedBatch[] = [];
  #view = new SortedMap();
  /** Rows corrupted by `flipBit`. */
  readonly #flipped = new WeakSet<Buffer>();
  #created = false;
  #slowCalls = 0;
  /** Incremented by a crash, so that calls started before it never complete. */
  #incarnation = 0;
  #isOpen = false;
  #inFlight: { readonly batch: LoggedBatch } | undefined;
  #misframed = false;
  #notes: string[] = [];
  #budgetBytes = Number.POSITIVE_INFINITY;
  #baseBytes = 0;
  #historyBytes = 0;

  /** Number of upcoming batches that will fail. The other fault counters count down likewise. */
  failBatches = 0;
  /** Whether a failed batch is persisted anyway. 'random' chooses for each batch. */
  failedBatches: 'keep' | 'lose' | 'random' = 'random';
  failReads = 0;
  failOpens = 0;
  /** Number of upcoming batches that will succeed but be missing after a reopen. */
  loseBatches = 0;
  /** Selects the keys at which a cursor fails with `corrupt`, as on an unreadable block. */
  unreadable: ((key: Buffer) => boolean) | undefined;
  /** Latency multiplier for all calls. */
  slowness = 1;
  /** Number of successful opens, including reopens after a failed batch. */
  openCount = 0;
  /** Called before every batch is written, whether or not the write succeeds. */
  onBatch: ((changes: readonly RowChange[]) => void) | undefined;
  /** Tells the running process about a damaged block, as the real engine does on reading one. */
  reportDamage: ((problem: string) => void) | undefined;

  #hasIndexes = false;
  #isReopening = false;
  readonly #cursors = new Set<object>();

  constructor(timers: Timers, random: Random, options: SimStorageOptions = {}) {
    this.#timers = timers;
    this.#random = random;
    this.#maxDelayMs = options.maxDelayMs ?? 2;
    this.files = new SimFiles(random, {
      wait: () => this.#wait(),
      freeBytes: () => this.#budgetBytes - this.#usedBytes(),
      requireSpace: (bytes) => this.#requireSpace(bytes),
    });
  }

  async open(): Promise<OpenResult> {
    if (this.#isOpen) throw new StoreError('locked');
    this.#isOpen = true;
    await this.#wait();
    try {
      if (this.failOpens > 0) {
        this.failOpens -= 1;
        throw new StoreError('cannot-open', 'simulated');
      }
      this.#requireSpace(openSpaceBytes);
    } catch (error) {
      this.#isOpen = false;
      throw error;
    }
    this.#recover();
    // A real engine moves the recovered log into its tables, which makes it durable.
    for (const batch of this.#log) batch.synced = true;
    this.openCount += 1;
    this.#historyBytes = 0;
    const notes = { created: !this.#created, dropped: this.#notes };
    this.#created = true;
    this.#notes = [];
    return notes;
  }

  async close(): Promise<void> {
    if (!this.#isOpen) return;
    await this.#wait();
    this.#isOpen = false;
  }

  /**
   * Simulates a write buffer that hits half the time. Corrupt rows exist only on disk, so they
   * miss.
   */
  recent(key: Buffer): Buffer | 'deleted' | undefined {
    if (!this.#isOpen || this.#random.below(2) === 0) return undefined;
    const row = this.#view.get(mapKey(key));
    if (row !== undefined && this.#flipped.has(row)) return undefined;
    return row === undefined ? 'deleted' : ownedCopy(row);
  }

  get(key: Buffer, isUrgent = false): MaybePromise<Buffer | undefined> {
    this.#assertOpen();
    if (this.failReads > 0) {
      this.failReads -= 1;
      throw new StoreError('io', 'simulated read error');
    }
    const row = this.#view.get(mapKey(key));
    const copy = row === undefined ? undefined : ownedCopy(row);
    const isSync = isUrgent && this.#hasIndexes ? !this.#isReopening : this.#random.below(2) === 0;
    return isSync ? copy : this.#wait().then(() => copy);
  }

  /** Under load, the real engine is reopened every minute, unless a cursor is open. */
  #reopenSometimes(): void {
    if (!this.#hasIndexes || this.#cursors.size > 0 || this.#random.below(10) > 0) return;
    this.#isReopening = true;
    this.#timers.after(this.#random.below(20) / 10, () => {
      this.#isReopening = false;
    });
  }

  async batch(changes: readonly RowChange[], sync: boolean): Promise<void> {
    this.#hasIndexes ||= changes.some(({ key }) => key[0] === keyFamilies.index);
    this.#assertOpen();
    this.onBatch?.(changes);
    const batch = logged(changes);
    if (this.failBatches > 0) {
      this.failBatches -= 1;
      return this.#failBatch(batch);
    }
    try {
      this.#requireSpace(batch.bytes);
    } catch (error) {
      this.#misframed = true;
      await this.#wait();
      throw error;
    }
    this.#inFlight = { batch };
    await this.#wait();
    this.#inFlight = undefined;
    if (this.loseBatches > 0) {
      this.loseBatches -= 1;
      batch.unrecoverable = true;
    }
    this.#append(batch);
    if (sync) for (const earlier of this.#log) earlier.synced = true;
    this.#mergeOldest();
    this.#reopenSometimes();
  }

  async sync(): Promise<void> {
    this.#assertOpen();
    const incarnation = this.#incarnation;
    const written = [...this.#log];
    await this.#wait();
    this.#assertAlive(incarnation);
    for (const batch of written) batch.synced = true;
    this.#mergeOldest();
  }

  cursor(range: KeyRange): Cursor {
    this.#assertOpen();
    return this.#cursorOf(this.#view.freeze(), range);
  }

  snapshot(): Snapshot {
    this.#assertOpen();
    const view = this.#view.freeze();
    const incarnation = this.#incarnation;
    return {
      get: async (key) => {
        await this.#wait();
        this.#assertAlive(incarnation);
        const row = view.get(mapKey(key));
        return row === undefined ? undefined : ownedCopy(row);
      },
      cursor: (range) => this.#cursorOf(view, range),
      close: async () => undefined,
    };
  }

  async compact(): Promise<void> {
    this.#assertOpen();
    await this.#wait();
  }

  consolidate(): Promise<void> {
    return this.compact();
  }

  /** This disk never frees the space of a batch, so lending it the ballast would not help. */
  async consolidationBytes(): Promise<number> {
    return Number.POSITIVE_INFINITY;
  }

  /** Returns the total size of the batches written since the last open. */
  async manifestBytes(): Promise<number> {
    return this.#historyBytes;
  }

  async flush(): Promise<void> {
    this.#assertOpen();
    await this.#wait();
  }

  async sizeBytes(): Promise<number> {
    await this.#wait();
    return this.#usedBytes() - this.files.bytes;
  }

  onDamage(listener: (problem: string) => void): void {
    this.reportDamage = listener;
  }

  async orphanedBytes(): Promise<number> {
    return 0;
  }

  /** Simulates a process crash or a power failure. */
  crash(kind: 'process' | 'power'): void {
    this.#cursors.clear();
    this.#isReopening = false;
    this.#incarnation += 1;
    this.#isOpen = false;
    if (this.#inFlight !== undefined && this.#random.below(2) === 0) {
      this.#append(this.#inFlight.batch);
    }
    this.#inFlight = undefined;
    this.files.crash(kind);
    if (kind === 'power') this.#losePower();
    this.#recover();
  }

  #losePower(): void {
    const synced = this.#log.findLastIndex((batch) => batch.synced) + 1;
    const kept = this.#random.below(this.#log.length - synced + 1);
    this.#log.length = synced + kept;
    for (const batch of this.#log) batch.synced = true;
  }

  /**
   * Damages the log of a stopped process by dropping one batch in the middle or the last few, even
   * if they were synced. If `noticed` is true, the next open reports the damage. Returns false and
   * changes nothing if `canRevertTo` rejects the resulting state of any row.
   */
  damageLog(
    where: 'middle' | 'tail',
    noticed: boolean,
    canRevertTo: (name: string, row: Buffer | undefined) => boolean = () => true,
  ): boolean {
    const { length } = this.#log;
    if (length < 3) return false;
    const left =
      where === 'tail'
        ? this.#log.slice(0, length - 1 - this.#random.below(2))
        : this.#log.toSpliced(this.#random.below(length - 2), 1);
    const found = this.#recovered(left);
    const names = this.#log.flatMap(({ changes }) => changes.map(([name]) => name));
    const changed = names.filter((name) => found.get(name) !== this.#view.get(name));
    if (!changed.every((name) => canRevertTo(name, found.get(name)))) return false;
    this.#log = left;
    this.#recover();
    if (noticed) this.#notes.push('simulated: dropping 100 bytes; Corruption: checksum mismatch');
    return true;
  }

  /** Copies another disk's current contents, like `cp -r`. This storage must not be open. */
  copyFrom(other: SimStorage): void {
    this.#base = other.#base.copy();
    this.#log = other.#log.map((batch) => ({ ...batch }));
    this.#created = other.#created;
    this.#baseBytes = other.#baseBytes;
    this.files.copyFrom(other.files);
    this.#recover();
  }

  /** Flips one bit in the value of a random matching row, and returns its key. */
  flipBit(matches: (key: Buffer) => boolean): Buffer | undefined {
    const names = this.#view.names.filter((name) => matches(fromMapKey(name)));
    const name = names[this.#random.below(Math.max(1, names.length))];
    const row = name === undefined ? undefined : this.#view.get(name);
    if (name === undefined || row === undefined || row.length === 0) return undefined;
    const flipped = ownedCopy(row);
    const at = this.#random.below(flipped.length);
    flipped[at] = (flipped[at] ?? 0) ^ (1 << this.#random.below(8));
    this.#flipped.add(flipped);
    this.#rewrite(name, flipped);
    return fromMapKey(name);
  }

  /** Silently replaces or removes a row, as if later writes to it had never happened. */
  revert(key: Buffer, row: Buffer | undefined): void {
    this.#rewrite(mapKey(key), row);
  }

  /** True if a batch has failed since the last open, in which case later batches may be lost. */
  get isMisframed(): boolean {
    return this.#misframed;
  }

  /** Sets the amount of free disk space. */
  setFreeBytes(bytes: number): void {
    this.#budgetBytes = this.#usedBytes() + bytes;
  }

  /** The rows visible to the process, or to the next process if it is down, keyed by `mapKey`. */
  get rows(): ReadonlyMap<string, Buffer> {
    return this.#view.rows;
  }

  /** Returns the version of a row that is guaranteed to survive a power failure. */
  syncedRow(name: string): Buffer | undefined {
    for (let at = this.#log.length - 1; at >= 0; at -= 1) {
      const batch = this.#log[at];
      if (batch === undefined || !batch.synced || batch.unrecoverable) continue;
      const change = batch.changes.findLast(([key]) => key === name);
      if (change !== undefined) return change[1];
    }
    return this.#base.get(name);
  }

  /** Silently removes the matching rows while the process is down, and returns their number. */
  drop(matches: (key: Buffer) => boolean): number {
    const names = this.#view.names.filter((name) => matches(fromMapKey(name)));
    for (const name of names) this.#rewrite(name, undefined);
    return names.length;
  }

  /** Returns the rows that recovery would find now. */
  recovered(): ReadonlyMap<string, Buffer> {
    return this.#recovered().rows;
  }

  #recovered(log: readonly LoggedBatch[] = this.#log): SortedMap {
    const found = this.#base.copy();
    for (const batch of log) if (!batch.unrecoverable) apply(found, batch);
    return found;
  }

  /** Drops the unrecoverable batches and rebuilds the view. */
  #recover(): void {
    this.#log = this.#log.filter((batch) => !batch.unrecoverable);
    this.#view = this.#recovered();
    this.#misframed = false;
  }

  #append(batch: LoggedBatch): void {
    batch.unrecoverable ||= this.#misframed;
    this.#log.push(batch);
    this.#historyBytes += batch.bytes;
    apply(this.#view, batch);
  }

  /** Merges old synced batches into the base. Unrecoverable batches stay in the log. */
  #mergeOldest(): void {
    while (this.#log.length > logBatches) {
      const index = this.#log.findIndex((batch) => !batch.unrecoverable);
      const oldest = this.#log[index];
      if (oldest === undefined || !oldest.synced) return;
      this.#log.splice(index, 1);
      apply(this.#base, oldest);
      this.#baseBytes += oldest.bytes;
    }
  }

  async #failBatch(batch: LoggedBatch): Promise<never> {
    await this.#wait();
    const kept =
      this.failedBatches === 'keep' ||
      (this.failedBatches === 'random' && this.#random.below(2) === 0);
    // The batch is invisible until a reopen, when LevelDB replays its log.
    if (kept) this.#log.push({ ...batch, unrecoverable: this.#misframed });
    this.#misframed = true;
    throw new StoreError('io', 'simulated write error');
  }

  #rewrite(name: string, row: Buffer | undefined): void {
    const batch: LoggedBatch = {
      changes: [[name, row]],
      bytes: 0,
      synced: true,
      unrecoverable: false,
    };
    for (const map of [this.#base, this.#view]) apply(map, batch);
    for (const [index, old] of this.#log.entries()) {
      const changes = old.changes.filter(([key]) => key !== name);
      this.#log[index] = { ...old, changes };
    }
  }

  #usedBytes(): number {
    let sum = this.#baseBytes + this.files.bytes;
    for (const batch of this.#log) sum += batch.bytes;
    return sum;
  }

  #requireSpace(bytes: number): void {
    if (this.#usedBytes() + bytes > this.#budgetBytes) throw new StoreError('full');
  }

  #cursorOf(view: FrozenMap, range: KeyRange): Cursor {
    const incarnation = this.#incarnation;
    const names = view.range(mapKey(range.from), mapKey(range.to));
    if (range.reverse === true) names.reverse();
    let at = 0;
    const next = async (count: number): Promise<readonly StorageEntry[]> => {
      await this.#wait();
      this.#assertAlive(incarnation);
      const page: StorageEntry[] = [];
      for (; at < names.length && page.length < count; at += 1) {
        const name = names[at] ?? '';
        const key = fromMapKey(name);
        if (this.unreadable?.(key) === true) {
          if (page.length > 0) break;
          throw new StoreError('corrupt', 'simulated bad block');
        }
        const value =
          range.keysOnly === true ? emptyBytes : ownedCopy(view.get(name) ?? emptyBytes);
        page.push({ key, value });
      }
      return page;
    };
    this.#cursors.add(next);
    this.#isReopening = false;
    return { next, close: async () => void this.#cursors.delete(next) };
  }

  #assertOpen(): void {
    if (!this.#isOpen) throw new StoreError('closed');
  }

  #assertAlive(incarnation: number): void {
    if (incarnation !== this.#incarnation || !this.#isOpen) throw new StoreError('closed');
  }

  /** True if the disk is slowed down or a slowed call is still in flight. */
  get isSlow(): boolean {
    return this.slowness > 1 || this.#slowCalls > 0;
  }

  /** Resolves after a random delay, or never if the process crashes first. */
  #wait(): Promise<void> {
    const incarnation = this.#incarnation;
    const delayMs = this.#random.below(this.#maxDelayMs * 1000 + 1) / 1000;
    const slow = this.slowness > 1 ? 1 : 0;
    this.#slowCalls += slow;
    return new Promise((resolve) => {
      this.#timers.after(delayMs * this.slowness, () => {
        this.#slowCalls -= slow;
        if (incarnation === this.#incarnation) resolve();
      });
    });
  }
}

function logged(changes: readonly RowChange[]): LoggedBatch {
  let bytes = 0;
  const copies = changes.map(({ key, row }) => {
    bytes += key.length + (row?.length ?? 0);
    return [mapKey(key), row === undefined ? undefined : ownedCopy(row)] as const;
  });
  return { changes: copies, bytes, synced: false, unrecoverable: false };
}

function apply(map: SortedMap, batch: LoggedBatch): void {
  for (const [key, row] of batch.changes) map.set(key, row);
}
