/**
 * Tracks free disk space so that the node stops growing while it can still delete. A delete is a
 * write, and its space comes back only after a compaction has written new tables, so both need a
 * reserve. As free space shrinks, the disk becomes:
 *
 *   tight      writes pause for consolidations, at shrinking intervals. LevelDB otherwise builds
 *              up a backlog that takes hundreds of megabytes of temporary space to merge.
 *   full       only the reserve is left: commands that add data are refused
 *   exhausted  a quarter of the reserve is gone too: new data from peers is refused as well
 *
 * Callers do the refusing, before they execute a write. Between two measurements, free space is
 * estimated from the bytes accepted for writing.
 */

import { StoreError } from '../../base/errors.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import { Worker } from '../../base/runtime/worker.ts';

const mb = 1024 * 1024;
const measureEveryMs = 1000;
const minConsolidationBytes = 4 * mb;
/** The largest backlog of the commit log and LevelDB's first two levels, with the smallest tables. */
const maxBacklogBytes = 256 * mb;
/** A value may be in a log, a table and the output of a compaction at the same time. */
const copiesOfValue = 3;

/** `capacityBytes`: the node's data plus the free space. */
function reserveFor(capacityBytes: number): number {
  // One LevelDB compaction writes up to about 25 MB before it frees anything.
  const minBytes = Math.min(64 * mb, Math.max(32 * mb, capacityBytes / 4), capacityBytes / 2);
  return Math.floor(Math.max(minBytes, Math.min(capacityBytes / 32, 1024 * mb)));
}

export interface DiskSpaceOptions {
  freeBytes(): Promise<number>;
  /** The size of the node's data. Slower than `freeBytes`. */
  sizeBytes(): Promise<number>;
  /** The size of tables that are not yet, or no longer, part of the database. */
  temporaryBytes(): Promise<number>;
  /** Free space that was taken from the ballast, and must be returned before data may grow. */
  borrowedBytes(): number;
  /** Running totals of the bytes queued for writing, and of those no longer queued. */
  readonly writes: { readonly acceptedBytes: number; readonly finishedBytes: number };
  /** See `Storage.sizeScale`. */
  sizeScale?(): number;
  consolidate(): Promise<void>;
  /** Called after each measurement. */
  onMeasured(): Promise<void>;
}

export class DiskSpace {
  readonly #worker: Worker;
  readonly #system: System;
  readonly #options: DiskSpaceOptions;
  #measuring: Promise<void> | undefined;
  #consolidating: Promise<void> | undefined;
  #measuredBytes = Number.POSITIVE_INFINITY;
  #sizeBytes: number | undefined;
  /** Values of `finishedBytes` at the last measurement and consolidation. */
  #measuredAt = 0;
  #consolidatedAt = 0;
  #wasFull = false;
  reserveBytes = 0;

  constructor(system: System, options: DiskSpaceOptions) {
    this.#system = system;
    this.#options = options;
    this.#worker = new Worker(system, 'disk-space', () => this.#measureIfQuiet());
  }

  /** The space that will be free once all queued writes are on the disk. */
  get freeBytes(): number {
    const unmeasuredBytes = this.#options.writes.acceptedBytes - this.#measuredAt;
    return Math.max(0, this.#measuredBytes - unmeasuredBytes);
  }

  get sizeBytes(): number {
    return this.#sizeBytes ?? 0;
  }

  /**
   * True if only the reserve is left. Clears slightly above the reserve so that the state does not
   * flap.
   */
  get isFull(): boolean {
    return this.#wasFull || this.freeBytes < this.reserveBytes;
  }

  get isNearlyFull(): boolean {
    return this.isFull || this.freeBytes < 2 * this.reserveBytes;
  }

  get isExhausted(): boolean {
    return this.freeBytes - this.#options.borrowedBytes() < this.reserveBytes * (3 / 4);
  }

  /** Whether one write of this size leaves at least half of the reserve. */
  fits(bytes: number): boolean {
    return this.freeBytes - copiesOfValue * bytes >= this.reserveBytes / 2;
  }

  async start(): Promise<void> {
    await this.measure();
    this.#worker.runEvery(measureEveryMs);
  }

  /** Skips the measurement during a consolidation, whose temporary files would distort it. */
  #measureIfQuiet(): Promise<void> | undefined {
    return this.#consolidating === undefined ? this.measure() : undefined;
  }

  async stop(): Promise<void> {
    this.#worker.suspend();
    await this.#consolidating;
    await this.#measuring;
  }

  /** Returns a promise if the next batch must wait for a consolidation. It never rejects. */
  throttle(): Promise<void> | undefined {
    const { finishedBytes } = this.#options.writes;
    const writtenBytes = finishedBytes - this.#consolidatedAt;
    if (writtenBytes < minConsolidationBytes) return this.#consolidating;
    // Merging the backlog takes up to twice its size.
    const neededBytes = Math.min(this.#maxBacklogBytes(), 2 * writtenBytes);
    if (this.freeBytes >= this.reserveBytes + neededBytes) return undefined;
    this.#consolidatedAt = finishedBytes;
    this.#consolidating = this.#consolidate().finally(() => {
      this.#consolidating = undefined;
    });
    return this.#consolidating;
  }

  /** Keeps the previous measurement if the disk cannot be queried. */
  measure(): Promise<void> {
    this.#measuring ??= this.#measure()
      .catch((error: unknown) => this.#logFailure('could not measure free disk space', error))
      .finally(() => {
        this.#measuring = undefined;
      });
    return this.#measuring;
  }

  #maxBacklogBytes(): number {
    return maxBacklogBytes * (this.#options.sizeScale?.() ?? 1);
  }

  async #consolidate(): Promise<void> {
    try {
      await this.#options.consolidate();
    } catch (error) {
      this.#logFailure('consolidation failed', error);
    }
    await this.measure();
  }

  async #measure(): Promise<void> {
    const options = this.#options;
    const { finishedBytes } = options.writes;
    // Apply the margin at startup too, because the disk may have been full before the restart.
    const margin = this.#wasFull || this.#sizeBytes === undefined ? 17 / 16 : 1;
    const freeBytes = await this.#readFreeBytes();
    // Far from the limit, the size is not worth listing the directory every second.
    const isNear = freeBytes < 2 * (reserveFor(Number.POSITIVE_INFINITY) + this.#maxBacklogBytes());
    const hasChanged = freeBytes !== this.#measuredBytes;
    if (this.#sizeBytes === undefined || (isNear && hasChanged)) {
      this.#sizeBytes = await options.sizeBytes();
    }
    this.#measuredBytes = freeBytes;
    this.#measuredAt = finishedBytes;
    const ownBytes = Math.max(0, freeBytes - options.borrowedBytes());
    this.reserveBytes = reserveFor(ownBytes + this.#sizeBytes);
    const neededBytes = this.reserveBytes * margin + options.borrowedBytes();
    this.#setFull(this.freeBytes < neededBytes);
    await options.onMeasured();
  }

  /** The output of a running compaction counts as free, because it replaces as much input. */
  async #readFreeBytes(): Promise<number> {
    const options = this.#options;
    const freeBytes = await options.freeBytes();
    if (freeBytes >= 2 * this.reserveBytes || freeBytes === this.#measuredBytes) return freeBytes;
    const temporaryBytes = Math.min(await options.temporaryBytes(), this.reserveBytes * (3 / 4));
    const laterBytes = await options.freeBytes();
    // The compaction may have advanced or finished between the readings.
    return Math.max(freeBytes, laterBytes, Math.min(freeBytes, laterBytes) + temporaryBytes);
  }

  #setFull(isFull: boolean): void {
    if (isFull === this.#wasFull) return;
    this.#wasFull = isFull;
    const { log } = this.#system;
    const fields = { freeBytes: this.freeBytes, reserveBytes: this.reserveBytes };
    if (isFull) log.warning('disk is full: delete keys or add disk space', fields);
    else log.notice('disk space is available again', fields);
  }

  #logFailure(text: string, error: unknown): void {
    if (!(error instanceof StoreError)) throw error;
    this.#system.log.verbose(text, { message: error.message });
  }
}
