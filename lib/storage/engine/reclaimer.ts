/**
 * Connects the parts that manage disk space. Each measurement of free space may start a compaction,
 * lend out the ballast or restore it.
 */
import type { BackgroundThrottle } from '../../base/runtime/admission-controller.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import type { Ballast } from './ballast.ts';
import { Compactor } from './compactor.ts';
import { DiskSpace } from './disk-space.ts';
import type { GroupCommit } from './group-commit.ts';
import type { Storage } from './storage.ts';

/** Upper bounds of LevelDB's overhead: for a row with its index row, and for its own files. */
const rowOverheadBytes = 48;
const fixedOverheadBytes = 2 * 1024 * 1024;
/** Typical peak of temporary disk space for one compaction, at the minimum table size. */
const maxCompactionBytes = 27 * 1024 * 1024;
const cursorBytes = 256 * 1024;

export interface SpaceReclaimerOptions {
  readonly commit: GroupCommit;
  readonly ballast: Ballast;
  readonly background: BackgroundThrottle;
  sizeBytes(): number;
  isWritable(): boolean;
  isScanning(): boolean;
}

export class SpaceReclaimer {
  readonly space: DiskSpace;
  readonly compactor: Compactor;
  /** The size of the rows that the scan does not read. */
  derivedBytes = 0;
  readonly #storage: Storage;
  readonly #options: SpaceReclaimerOptions;
  #liveBytes = 0;
  #acceptedBeforeScan = 0;
  #isEstimateDue = false;

  constructor(storage: Storage, system: System, options: SpaceReclaimerOptions) {
    const { commit, ballast } = options;
    this.#storage = storage;
    this.#options = options;
    this.space = new DiskSpace(system, {
      freeBytes: () => storage.files.freeBytes(),
      sizeBytes: () => storage.sizeBytes(),
      temporaryBytes: async () => (options.isWritable() ? storage.orphanedBytes() : 0),
      borrowedBytes: () => ballast.freedBytes,
      writes: commit,
      sizeScale: () => storage.sizeScale ?? 1,
      consolidate: () => storage.consolidate(),
      onMeasured: () => this.#onMeasured(),
    });
    this.compactor = new Compactor(storage, system, {
      ...options,
      isDiskFull: () => this.space.isFull,
      touch: () => commit.write([], []),
    });
  }

  /** How many slots a scan may read with one cursor: few, if pinned tables could fill the disk. */
  get slotsPerCursor(): number {
    const { freeBytes, reserveBytes, sizeBytes } = this.space;
    if (freeBytes > reserveBytes + sizeBytes) return Number.POSITIVE_INFINITY;
    return Math.ceil((2 ** 14 * cursorBytes) / Math.max(1, sizeBytes));
  }

  /**
   * The count of garbage does not survive a restart. It is estimated from the scan that follows
   * each opening, as the size on the disk less the rows that the scan has found.
   */
  scanStarted(): void {
    this.#liveBytes = fixedOverheadBytes;
    this.#acceptedBeforeScan = this.#options.commit.acceptedBytes;
    this.#isEstimateDue = false;
  }

  scanned(key: Buffer, row: Buffer): void {
    this.#liveBytes += 2 * key.length + row.length + rowOverheadBytes;
  }

  scanFinished(): void {
    this.#isEstimateDue = true;
  }

  async stop(): Promise<void> {
    await Promise.all([this.compactor.stop(), this.space.stop()]);
  }

  async #onMeasured(): Promise<void> {
    const { ballast, commit, isWritable } = this.#options;
    if (!isWritable()) return;
    const { isFull, freeBytes, reserveBytes } = this.space;
    if (this.#isEstimateDue) await this.#estimateGarbage();
    this.compactor.poll();
    if (ballast.freedBytes === 0) {
      // During a pass, a reader may keep the input of one compaction until the next has finished.
      const compactions = this.compactor.isRunning ? 2 : 1;
      const neededBytes = maxCompactionBytes * (this.#storage.sizeScale ?? 1) * compactions;
      const hasRoom = freeBytes > 2 * reserveBytes + ballast.extraBytes;
      if (isFull && freeBytes < neededBytes) await ballast.shrink();
      else if (hasRoom && commit.acceptedBytes > ballast.bytes / 2) await ballast.extend();
    } else if (!isFull && !this.compactor.isRunning) await ballast.restore();
  }

  async #estimateGarbage(): Promise<void> {
    this.#isEstimateDue = false;
    const sizeBytes = (await this.#storage.sizeBytes()) - (await this.#storage.orphanedBytes());
    // Recent writes may be in both the commit log and the engine.
    const newBytes = 2 * (this.#options.commit.acceptedBytes - this.#acceptedBeforeScan);
    this.compactor.count(
      Math.max(0, sizeBytes - this.#liveBytes - this.derivedBytes - newBytes),
      0,
    );
  }
}
