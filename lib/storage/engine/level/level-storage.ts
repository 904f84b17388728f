/**
 * The production storage engine: LevelDB (classic-level) in the `level` subdirectory of the data
 * directory. LevelDB can lose data silently; `store.ts` detects that.
 *
 * - Compression is off because a flipped bit in a compressed block aborts the process.
 * - LevelDB memory-maps whole tables and bypasses its block cache for uncompressed ones, so
 *   resident memory grows to `maxOpenFiles * maxFileSize`. That product is about `cache-bytes`
 *   (level-sizes.ts), at the price of reopening tables for random reads of more data.
 * - LevelDB closes a full log without syncing it, so a synced batch in the next log could be
 *   durable while earlier batches are not. `batch` therefore syncs the older logs itself.
 * - LevelDB does not verify its block checksums, so `table-guard.ts` does that for every read.
 */

import { join } from 'node:path';
import { ClassicLevel } from 'classic-level';
import { emptyBytes, maxBorrowedBytes } from '../../../base/bytes.ts';
import { StoreError } from '../../../base/errors.ts';
import { type MaybePromise, noop } from '../../../base/maybe-promise.ts';
import { type System, sleepFor } from '../../../base/runtime/interfaces.ts';
import { yieldToEventLoop } from '../../../base/runtime/time-slicing.ts';
import { maxBatchRows } from '../batch-row.ts';
import { familyRange, keyFamilies } from '../keys.ts';
import { shutdownMarkerFileName, unverifiedMarkerFileName } from '../shutdown-marker.ts';
import type {
  Cursor,
  DataFiles,
  KeyRange,
  OpenMode,
  OpenResult,
  RowChange,
  Snapshot,
  StorageEngine,
  StorageFailureHandler,
} from '../storage.ts';
import { CompactionThrottle } from './compaction-throttle.ts';
import {
  DiskFiles,
  directoryBytes,
  exists,
  makeDirectory,
  RandomAccessFiles,
  readFileTail,
  syncDirectory,
  syncFiles,
  toStoreError,
} from './disk-files.ts';
import { checkLevelFiles, manifestName, readManifest } from './engine-check.ts';
import { chooseSizeScale, levelSizes } from './level-sizes.ts';
import { type Level, LevelCursor, LevelView, OpenLevel, toLevelValue } from './level-view.ts';
import { LiveTables } from './live-tables.ts';
import { compactionPendingFileName, salvage } from './salvage.ts';
import { shortenManifest } from './shorten-manifest.ts';
import { ShutdownInventory } from './shutdown-inventory.ts';
import { TableGuard } from './table-guard.ts';

const levelOptions = {
  keyEncoding: 'buffer',
  valueEncoding: 'buffer',
  compression: false,
  /** LevelDB's minimum. It maps 64 tables and reserves 10 files for other uses. */
  maxOpenFiles: 74,
  /** The block cache is used only for tables that could not be memory-mapped. */
  cacheSize: 1024 * 1024,
} as const;

/** Batch rows must cover both logs. The remainder allows for writes while a flush starts. */
const maxBatchRowsPerLog = (maxBatchRows * 3) / 8;

/** Maximum number of bytes read from LevelDB's LOG file. Opening the database logs far less. */
const maxEngineLogBytes = 1024 * 1024;
/** LevelDB compacts level 1 until it is below this size. */
const maxLevelOneBytes = 10 * 1024 * 1024;
/**
 * Number of polls without progress after which a consolidation stops waiting, in case the compaction
 * has failed.
 */
const maxConsolidationPolls = 200;
const consolidationPollMs = 5;

export class LevelStorage implements StorageEngine {
  readonly files: DataFiles;
  readonly #directory: string;
  readonly #levelDirectory: string;
  readonly #system: Pick<System, 'clock' | 'timers' | 'log' | 'hashes'>;
  readonly #salvages: boolean;
  readonly #inventory: ShutdownInventory;
  readonly #throttle = new CompactionThrottle(() => this.#levelZeroTables());
  readonly #cacheBytes: number;
  readonly #tableFiles: RandomAccessFiles;
  readonly #guard: TableGuard;
  #open: OpenLevel | undefined;
  #onLargeRow: (bytes: number) => void = noop;
  #checked = false;
  /** Descriptions of the corruption that required a salvage, to be reported by `open`. */
  readonly #damage: string[] = [];
  #unsynced = false;
  #batchRowsSinceFlush = 0;
  sizeScale: number | undefined;

  /**
   * With `salvages`, corrupt files are rebuilt from their readable contents instead of failing the
   * open. `cacheBytes` determines the sizes of the memtable and the tables.
   */
  constructor(
    directory: string,
    system: Pick<System, 'clock' | 'timers' | 'log' | 'hashes'>,
    { salvages = false, cacheBytes = 0 } = {},
  ) {
    this.#cacheBytes = cacheBytes;
    this.#salvages = salvages;
    this.#directory = directory;
    this.#levelDirectory = join(directory, 'level');
    this.#system = system;
    this.files = new DiskFiles(directory);
    const engineFiles = new DiskFiles(this.#levelDirectory);
    this.#inventory = new ShutdownInventory(this.files, engineFiles, system.hashes.crc32);
    this.#tableFiles = new RandomAccessFiles(this.#levelDirectory, system.timers);
    this.#guard = new TableGuard(this.#tableFiles, system);
  }

  async open(
    _onFailure: StorageFailureHandler = noop,
    purpose: OpenMode = 'writes',
  ): Promise<OpenResult> {
    if (this.#open !== undefined) throw new StoreError('locked');
    await this.#prepare();
    await this.#checkOnce();
    if (purpose === 'reads') await this.#removeOrphanedTables();
    const created = !(await exists(join(this.#levelDirectory, 'CURRENT')));
    this.sizeScale ??= await this.#chooseSizeScale();
    const options = { ...levelOptions, ...levelSizes(this.sizeScale) };
    const level: Level = new ClassicLevel(this.#levelDirectory, options);
    try {
      await level.open();
      if (created) await this.#syncNewDatabase(level);
      await this.#compactAfterSalvage(level);
      const dropped = [...this.#damage.splice(0), ...(await this.#readDataLossMessages())];
      const engineFiles = new DiskFiles(this.#levelDirectory);
      const tables = new LiveTables(
        engineFiles.follow((await manifestName(engineFiles)) as string),
      );
      this.#open = new OpenLevel(level, this.#guard, tables, this.#system);
      this.#unsynced = true;
      return { created, dropped };
    } catch (error) {
      await level.close().catch(() => undefined);
      throw toStoreError(error);
    }
  }

  async #chooseSizeScale(): Promise<number> {
    const capacityBytes = (await this.files.freeBytes()) + (await this.sizeBytes());
    return chooseSizeScale(this.#cacheBytes, capacityBytes);
  }

  async close(): Promise<void> {
    const level = this.#open;
    this.#open = undefined;
    try {
      await level?.close();
    } catch (error) {
      throw toStoreError(error);
    } finally {
      this.#tableFiles.closeAll();
    }
    if (level !== undefined) await this.#writeInventory();
  }

  /** A failure is only logged: without the inventory, the next startup just skips that check. */
  async #writeInventory(): Promise<void> {
    try {
      await this.#inventory.write();
    } catch (error) {
      const { message } = toStoreError(error);
      this.#system.log.warning('could not write the storage file inventory at shutdown', {
        message,
      });
    }
  }

  recent(): undefined {}

  get(key: Buffer, isUrgent = false): MaybePromise<Buffer | undefined> {
    return this.#requireOpen().get(key, isUrgent);
  }

  onDamage(listener: (problem: string) => void): void {
    this.#guard.onDamage = listener;
  }

  onLargeRow(listener: (bytes: number) => void): void {
    this.#onLargeRow = listener;
    this.#guard.onLargeBlock = listener;
  }

  async batch(changes: readonly RowChange[], sync: boolean): Promise<void> {
    const pauseMs = this.#throttle.takeDelayMs();
    if (pauseMs > 0) await sleepFor(this.#system.timers, pauseMs);
    try {
      const batch = this.#requireOpen().level.batch();
      let bytes = 0;
      for (const { key, row } of changes) {
        if (batch.length > 0 && batch.length % changesPerSlice === 0)
          await yieldToEventLoop(this.#system.timers);
        if (row !== undefined && row.length > maxBorrowedBytes) this.#onLargeRow(row.length);
        if (row === undefined) batch.del(key);
        else batch.put(key, toLevelValue(row));
        bytes += key.length + (row === undefined ? 0 : row.length);
        if (row !== undefined && key[0] === keyFamilies.batch) this.#batchRowsSinceFlush += 1;
      }
      await batch.write({ sync });
      this.#throttle.recordWrite(bytes);
      // A failed flush fails the next write.
      if (this.sizeScale !== 1 && this.#batchRowsSinceFlush >= maxBatchRowsPerLog)
        this.flush().catch(noop);
      if (!sync) this.#unsynced = true;
      else if (this.#unsynced) {
        await syncFiles(this.#levelDirectory, /^\d+\.log$/);
        this.#unsynced = false;
      }
    } catch (error) {
      throw toStoreError(error);
    }
  }

  #levelZeroTables(): number {
    return Number(this.#open?.level.getProperty('leveldb.num-files-at-level0') ?? 0);
  }

  /** Syncs LevelDB's logs. All other data is in tables, which LevelDB has already synced. */
  async sync(): Promise<void> {
    this.#requireOpen();
    try {
      await syncFiles(this.#levelDirectory, /^\d+\.log$/);
    } catch (error) {
      throw toStoreError(error);
    }
  }

  cursor(range: KeyRange): Cursor {
    return new LevelCursor(this.#requireOpen(), range, undefined);
  }

  snapshot(): Snapshot {
    return new LevelView(this.#requireOpen());
  }

  async compact({ from, to }: KeyRange): Promise<void> {
    try {
      await this.#requireOpen().level.compactRange(from, to);
    } catch (error) {
      throw toStoreError(error);
    }
  }

  /** Every table of level 0 has batch rows, so compacting those empties the level. */
  async consolidate(): Promise<void> {
    await this.compact(familyRange('batch'));
    let bytes = this.#upperLevelBytes();
    for (let polls = 0; bytes > maxLevelOneBytes && polls < maxConsolidationPolls; polls += 1) {
      await sleepFor(this.#system.timers, consolidationPollMs);
      const before = bytes;
      bytes = this.#upperLevelBytes();
      if (bytes < before) polls = 0;
    }
  }

  async consolidationBytes(): Promise<number> {
    const engineFiles = new DiskFiles(this.#levelDirectory);
    const logs = (await engineFiles.names()).filter((name) => name.endsWith('.log'));
    return (await totalBytes(engineFiles, logs)) + this.#upperLevelBytes();
  }

  /** The size of levels 0 and 1, which one compaction rewrites as a whole. */
  #upperLevelBytes(): number {
    // The columns of this table start with the level, its number of files and its megabytes.
    const levels = this.#requireOpen()
      .level.getProperty('leveldb.stats')
      .matchAll(/^ +[01] +\d+ +(\d+) /gm);
    return [...levels].reduce((sum, [, megabytes]) => sum + Number(megabytes) * 2 ** 20, 0);
  }

  async manifestBytes(): Promise<number> {
    const files = new DiskFiles(this.#levelDirectory);
    const name = await manifestName(files);
    return name === undefined ? 0 : ((await files.size(name)) ?? 0);
  }

  /** Flushes the memtable. LevelDB does that before any compaction, even of an empty range. */
  async flush(): Promise<void> {
    this.#batchRowsSinceFlush = 0;
    await this.compact({ from: emptyKey, to: emptyKey });
  }

  async sizeBytes(): Promise<number> {
    return directoryBytes(this.#levelDirectory);
  }

  async orphanedBytes(): Promise<number> {
    const engineFiles = new DiskFiles(this.#levelDirectory);
    return totalBytes(engineFiles, await orphanedTables(engineFiles));
  }

  #requireOpen(): OpenLevel {
    if (this.#open === undefined) throw new StoreError('closed');
    return this.#open;
  }

  /**
   * Validates LevelDB's files once per process. Repeating this when reopening after a write failure
   * would only stall reads.
   */
  async #checkOnce(): Promise<void> {
    if (this.#checked) return;
    const engineFiles = new DiskFiles(this.#levelDirectory);
    const stoppedCleanly = (await this.files.read(shutdownMarkerFileName)) !== undefined;
    const diedUnverified = (await this.files.read(unverifiedMarkerFileName)) !== undefined;
    try {
      await this.#inventory.check();
      await shortenManifest(engineFiles, this.#system.log, () => this.#assertUnlocked());
      await checkLevelFiles(engineFiles, {
        fullCheck: !stoppedCleanly && diedUnverified,
        stoppedCleanly,
        correct: (table) => this.#guard.correct(table),
      });
    } catch (error) {
      // If another process has the database open, its files change during the check. Report the
      // lock instead of corruption.
      await this.#assertUnlocked();
      const isDamage = error instanceof StoreError && error.code === 'cannot-open';
      if (!isDamage || !this.#salvages) throw error;
      const { detail = '' } = error;
      this.#system.log.warning('storage is damaged; salvaging the readable data', { detail });
      this.#tableFiles.closeAll();
      await salvage(engineFiles);
      this.#damage.push(detail);
      await checkLevelFiles(engineFiles, { fullCheck: true, stoppedCleanly: false });
    }
    if (!diedUnverified) await this.#markUnverified();
    await this.#inventory.remove();
    this.#checked = true;
  }

  /**
   * Creates the `unread` marker. Tolerates a race with another starting process, since LevelDB's
   * lock admits only one of them.
   */
  async #markUnverified(): Promise<void> {
    try {
      await this.files.write(unverifiedMarkerFileName, emptyBytes, true);
    } catch (error) {
      if ((await this.files.read(unverifiedMarkerFileName)) === undefined) throw error;
    }
  }

  /**
   * Throws if another process holds the lock. LevelDB checks the lock first, and these options
   * prevent it from actually opening the database.
   */
  async #assertUnlocked(): Promise<void> {
    const level: Level = new ClassicLevel(this.#levelDirectory, {
      createIfMissing: false,
      errorIfExists: true,
    });
    const failure = await level.open().then(() => undefined, toStoreError);
    if (failure?.code === 'locked') throw failure;
  }

  async #prepare(): Promise<void> {
    if (this.#checked) return;
    try {
      await makeDirectory(this.#directory);
      await makeDirectory(this.#levelDirectory);
    } catch (error) {
      throw toStoreError(error);
    }
  }

  async #removeOrphanedTables(): Promise<void> {
    await this.#assertUnlocked();
    const engineFiles = new DiskFiles(this.#levelDirectory);
    for (const name of await orphanedTables(engineFiles)) await engineFiles.remove(name);
  }

  /**
   * Makes a new database durable. LevelDB syncs neither its manifest nor the directory on creation,
   * so without a synced write the database would not open after a power failure.
   */
  async #syncNewDatabase(level: Level): Promise<void> {
    await level.batch().put(emptyKey, toLevelValue(emptyBytes)).del(emptyKey).write({ sync: true });
    await syncFiles(this.#levelDirectory, /^(MANIFEST-|CURRENT$)/);
    await syncDirectory(this.#levelDirectory);
  }

  /** Runs the full compaction that a salvage, completed or interrupted, has requested. */
  async #compactAfterSalvage(level: Level): Promise<void> {
    const engineFiles = new DiskFiles(this.#levelDirectory);
    if ((await engineFiles.read(compactionPendingFileName)) === undefined) return;
    await level.compactRange(emptyKey, lastKey);
    await engineFiles.remove(compactionPendingFileName);
  }

  async #readDataLossMessages(): Promise<readonly string[]> {
    const log = await readFileTail(join(this.#levelDirectory, 'LOG'), maxEngineLogBytes);
    return log.split('\n').filter((line) => /dropping|Corruption/.test(line));
  }
}

/** The batch of a large transaction is built in slices, so that requests can run in between. */
const changesPerSlice = 10_000;
const emptyKey = Buffer.of(0);
const lastKey = Buffer.of(255);

async function totalBytes(files: DiskFiles, names: readonly string[]): Promise<number> {
  const sizes = await Promise.all(names.map((name) => files.size(name)));
  return sizes.reduce((sum: number, bytes = 0) => sum + bytes, 0);
}

/**
 * Lists the tables that are not in the manifest, such as the output of a compaction that filled the
 * disk. LevelDB deletes them only after opening, which itself needs space.
 */
async function orphanedTables(engineFiles: DiskFiles): Promise<readonly string[]> {
  const manifest = await readManifest(engineFiles);
  if (manifest === undefined) return [];
  const live = new Set(manifest.tables.map(({ number }) => number));
  const names = await engineFiles.names();
  return names.filter((name) => /^\d+\.ldb$/.test(name) && !live.has(Number.parseInt(name, 10)));
}
