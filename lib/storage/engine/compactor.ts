/**
 * Returns the space of deleted and replaced rows to the file system. LevelDB does so by itself only
 * where later writes trigger a compaction, so an idle or full node would keep the space forever.
 * A pass compacts all rows, in pieces small enough that writes do not wait long for one. It starts
 * when:
 *
 * - the data has shrunk by an eighth, or by 1/64 and has stopped shrinking;
 * - a quarter of the data was overwritten, and overwrites have stopped;
 * - the disk is full and there is anything to reclaim.
 */

import { StoreError } from '../../base/errors.ts';
import type { BackgroundThrottle } from '../../base/runtime/admission-controller.ts';
import { type System, sleepFor } from '../../base/runtime/interfaces.ts';
import { Worker } from '../../base/runtime/worker.ts';
import { slotRange } from './keys.ts';
import type { KeyRange, Storage } from './storage.ts';

/** Less garbage than this neither justifies a compaction pass nor counts as ongoing activity. */
const minGarbageBytes = 256 * 1024;
const minBusyBytes = 8 * 1024 * 1024;
const busyShare = 1 / 8;
const idleShare = 1 / 64;
const overwrittenShare = 1 / 4;
const idleMs = 5000;
const scanPollMs = 100;
const rangeBytes = 32 * 1024 * 1024;
const slots = 2 ** 14;

export interface CompactorOptions {
  readonly background: BackgroundThrottle;
  /** The approximate size on the disk. */
  sizeBytes(): number;
  isDiskFull(): boolean;
  /** True while a scan holds a snapshot, which keeps old rows and tables on the disk. */
  isScanning(): boolean;
  /** Commits an empty batch. */
  touch(): PromiseLike<void>;
}

type Compactable = Pick<Storage, 'compact' | 'consolidate' | 'sizeBytes'>;

export class Compactor {
  readonly #worker: Worker;
  readonly #storage: Compactable;
  readonly #system: System;
  readonly #options: CompactorOptions;
  /** Bytes of the rows deleted or replaced since the last pass began. */
  #garbageBytes = 0;
  /** Net shrinkage: the garbage bytes that have not been offset by new rows. */
  #shrunkBytes = 0;
  /** Both counters at the start of the current period of `idleMs`. */
  #period = { startMs: 0, garbageBytes: 0, shrunkBytes: 0 };
  #retryAtMs = 0;

  constructor(storage: Compactable, system: System, options: CompactorOptions) {
    this.#storage = storage;
    this.#system = system;
    this.#options = options;
    this.#worker = new Worker(system, 'compaction', () => this.#compactGarbage());
  }

  get isRunning(): boolean {
    return this.#worker.isRunning;
  }

  /** Records how many bytes a batch deleted or replaced, and how many it wrote. */
  count(removedBytes: number, addedBytes: number): void {
    this.#garbageBytes += removedBytes;
    this.#shrunkBytes = Math.max(0, this.#shrunkBytes + removedBytes - addedBytes);
  }

  /** Starts a pass if one is due. Call it about once a second. */
  poll(): void {
    if (!this.isRunning && this.#isDue(this.#system.clock.monotonicMs())) this.#worker.wake();
  }

  #compactGarbage(): Promise<void> {
    const { clock, log } = this.#system;
    const garbageBytes = this.#garbageBytes;
    return this.#compact().catch((error: unknown) => {
      if (!(error instanceof StoreError)) throw error;
      this.#worker.reportFailure(error.message);
      log.verbose('compaction ended early', { message: error.message });
      this.#retryAtMs = clock.monotonicMs() + idleMs;
      // Damage is permanent, so only other failures are retried.
      if (error.code !== 'corrupt' && error.code !== 'io') this.count(garbageBytes, 0);
    });
  }

  stop(): Promise<void> {
    return this.#worker.stop();
  }

  #isDue(nowMs: number): boolean {
    const garbageBytes = this.#garbageBytes;
    const shrunkBytes = this.#shrunkBytes;
    const before = this.#period;
    const hasPeriodEnded = nowMs - before.startMs >= idleMs;
    if (hasPeriodEnded) this.#period = { startMs: nowMs, garbageBytes, shrunkBytes };
    if (garbageBytes < minGarbageBytes || nowMs < this.#retryAtMs) return false;
    if (this.#options.isDiskFull()) return true;
    const sizeBytes = this.#options.sizeBytes();
    if (shrunkBytes >= Math.max(minBusyBytes, sizeBytes * busyShare)) return true;
    if (!hasPeriodEnded) return false;
    const hasSettled = (bytes: number, earlier: number, share: number): boolean =>
      bytes >= Math.max(minGarbageBytes, sizeBytes * share) &&
      Math.abs(bytes - earlier) < minGarbageBytes;
    return (
      hasSettled(shrunkBytes, before.shrunkBytes, idleShare) ||
      hasSettled(garbageBytes, before.garbageBytes, overwrittenShare)
    );
  }

  async #compact(): Promise<void> {
    const options = this.#options;
    this.#garbageBytes = 0;
    this.#shrunkBytes = 0;
    if (!(await this.#waitForSlice())) return;
    await this.#storage.consolidate();
    // LevelDB rewrites a table of its deepest level only if a newer table overlaps it.
    await options.touch();
    for (const range of compactionRanges(await this.#storage.sizeBytes())) {
      if (!(await this.#waitForSlice())) return;
      await this.#storage.compact(range);
    }
    if (await this.#waitForSlice()) await this.#storage.consolidate();
    // LevelDB reports a failed compaction only to the next write.
    await options.touch();
  }

  /** Returns false if the compactor was stopped. */
  async #waitForSlice(): Promise<boolean> {
    const options = this.#options;
    if (!options.isDiskFull()) await options.background.slice();
    while (options.isScanning() && !this.#worker.isStopped)
      await sleepFor(this.#system.timers, scanPollMs);
    return !this.#worker.isStopped;
  }
}

/**
 * Splits the key space into ranges to compact. The last range includes the key families after the
 * records: the cleanup indexes and hints.
 */
function* compactionRanges(sizeBytes: number): Generator<KeyRange> {
  const slotsPerRange = Math.ceil(slots / (Math.ceil(sizeBytes / rangeBytes) || 1));
  for (let first = 0; first < slots; first += slotsPerRange) {
    const { from, to } = slotRange(first, first + slotsPerRange);
    yield { from, to: first + slotsPerRange < slots ? to : Buffer.of(255) };
  }
}
