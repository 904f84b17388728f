/**
 * The production storage engine: LevelDB (classic-level) in the `level` subdirectory of the data
 * directory. LevelDB can lose data silently; `store.ts` detects that.
 *
 * - Compression is off because a flipped bit in a compressed block aborts the process.
 * - LevelDB memory-maps whole tables and bypasses its block cache for uncompressed ones, so
 *   resident memory grows to `maxOpenFiles * maxFileSize`. That product is set to the memory
 *   budget. With random reads and scans of 1 M records (190 MB), 64 MB stay resident instead of
 *   175 MB with the defaults, and a read takes about 40 us instead of 10.
 * - LevelDB closes a full log without syncing it, so a synced batch in the next log could be
 *   durable while earlier batches are not. `batch` therefore syncs the older logs itself.
 * - A synchronous read of cached data takes 3 us, a third of an asynchronous read, but on a cold
 *   disk it blocks the whole node. The average read latency determines which kind is used.
 */
import { join } from 'node:path';
import { ClassicLevel } from 'classic-level';
import { emptyBytes } from '../../../base/bytes.ts';
import { StoreError } from '../../../base/errors.ts';
import { type MaybePromise, noop } from '../../../base/later.ts';
import { type System, sleepFor } from '../../../base/runtime/ports.ts';
import { markerName, unreadName } from '../clean-stop.ts';
import { familyRange } from '../keys.ts';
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
} from '../storage.ts';
import {
  DiskFiles,
  directoryBytes,
  exists,
  fileTail,
  makeDirectory,
  storeError,
  syncDirectory,
  syncFiles,
} from './disk-files.ts';
import { checkEngine, manifestName, readManifest } from './engine-check.ts';
import { LeftFiles } from './left-files.ts';
import { type Level, LevelCursor, LevelView, readLater, toRow, toValue } from './level-view.ts';
import { salvage, unmergedName } from './salvage.ts';
import { shortenManifest } from './short-manifest.ts';
import { WritePace } from './write-pace.ts';

const levelOptions = {
  keyEncoding: 'buffer',
  valueEncoding: 'buffer',
  compression: false,
  /**
   * LevelDB's minimum for both settings. It maps 64 tables of 1 MB and reserves 10 files for other
   * uses.
   */
  maxOpenFiles: 74,
  maxFileSize: 1024 * 1024,
  /** The block cache is used only for tables that could not be memory-mapped. */
  cacheSize: 1024 * 1024,
  /**
   * Twice LevelDB's default. A larger memtable coalesces more writes to the same keys, which saves
   * 10% of the CPU time per write.
   */
  writeBufferSize: 8 * 1024 * 1024,
} as const;

/** If synchronous reads take longer than this on average, asynchronous ones are cheaper. */
const coldReadMs = 0.1;
/**
 * Weight of each sample in the moving average of read latency. Samples are capped so that a single
 * stall does not switch the read mode.
 */
const readWeight = 1 / 16;
const readMsMax = 0.5;
/**
 * While the disk is cold, one in this many reads is synchronous, to detect when it has warmed up.
 */
const readsPerProbe = 32;
/** Maximum number of bytes read from LevelDB's LOG file. Opening the database logs far less. */
const engineLogBytesMax = 1024 * 1024;
/** LevelDB compacts level 1 until it is below this size. */
const levelOneBytesMax = 10 * 1024 * 1024;
/**
 * Number of polls without progress after which a checkpoint stops waiting, in case the compaction
 * has failed.
 */
const checkpointPollsMax = 200;
const checkpointPollMs = 5;

export class LevelStorage implements Engine {
  readonly files: SmallFiles;
  readonly #directory: string;
  readonly #levelDirectory: string;
  readonly #system: Pick<System, 'clock' | 'timers' | 'log' | 'hashes'>;
  readonly #salvages: boolean;
  readonly #left: LeftFiles;
  readonly #pace = new WritePace(() => this.#waitingTables());
  #level: Level | undefined;
  #checked = false;
  /** Descriptions of the corruption that required a salvage, to be reported by `open`. */
  readonly #damage: string[] = [];
  #unsynced = false;
  #readMeanMs = 0;
  #readsSinceProbe = 0;

  /**
   * With `salvages`, corrupt files are rebuilt from their readable contents instead of failing the
   * open.
   */
  constructor(
    directory: string,
    system: Pick<System, 'clock' | 'timers' | 'log' | 'hashes'>,
    { salvages = false } = {},
  ) {
    this.#salvages = salvages;
    this.#directory = directory;
    this.#levelDirectory = join(directory, 'level');
    this.#system = system;
    this.files = new DiskFiles(directory);
    const engineFiles = new DiskFiles(this.#levelDirectory);
    this.#left = new LeftFiles(this.files, engineFiles, system.hashes.crc32);
  }

  async open(_onFailure: OnFailure = noop, purpose: Purpose = 'writes'): Promise<OpenNotes> {
    if (this.#level !== undefined) throw new StoreError('locked');
    await this.#prepare();
    await this.#checkOnce();
    if (purpose === 'reads') await this.#removeDeadTables();
    const created = !(await exists(join(this.#levelDirectory, 'CURRENT')));
    const level: Level = new ClassicLevel(this.#levelDirectory, levelOptions);
    try {
      await level.open();
      if (created) await this.#settleCreation(level);
      await this.#merge(level);
      const dropped = [...this.#damage.splice(0), ...(await this.#dropped())];
      this.#level = level;
      this.#unsynced = true;
      return { created, dropped };
    } catch (error) {
      await level.close().catch(() => undefined);
      throw storeError(error);
    }
  }

  async close(): Promise<void> {
    const level = this.#level;
    this.#level = undefined;
    try {
      await level?.close();
    } catch (error) {
      throw storeError(error);
    }
    if (level !== undefined) await this.#noteLeft();
  }

  /** A failure is only logged: without the inventory, the next startup just skips that check. */
  async #noteLeft(): Promise<void> {
    try {
      await this.#left.note();
    } catch (error) {
      const { message } = storeError(error);
      this.#system.log.warning('could not write the storage file inventory at shutdown', {
        message,
      });
    }
  }

  recent(): undefined {}

  get(key: Buffer, isUrgent = false): MaybePromise<Buffer | undefined> {
    const level = this.#open();
    this.#readsSinceProbe += 1;
    const isCold = this.#readMeanMs > coldReadMs && this.#readsSinceProbe < readsPerProbe;
    if (isCold && !isUrgent) return readLater(level, key);
    this.#readsSinceProbe = 0;
    const startMs = this.#system.clock.monotonicMs();
    try {
      const value = level.getSync(key);
      return value && toRow(value);
    } catch (error) {
      throw storeError(error);
    } finally {
      const tookMs = this.#system.clock.monotonicMs() - startMs;
      this.#readMeanMs += (Math.min(tookMs, readMsMax) - this.#readMeanMs) * readWeight;
    }
  }

  async batch(changes: readonly RowChange[], sync: boolean): Promise<void> {
    const pauseMs = this.#pace.takePause();
    if (pauseMs > 0) await sleepFor(this.#system.timers, pauseMs);
    try {
      const batch = this.#open().batch();
      let bytes = 0;
      for (const { key, row } of changes) {
        if (row === undefined) batch.del(key);
        else batch.put(key, toValue(row));
        bytes += key.length + (row === undefined ? 0 : row.length);
      }
      await batch.write({ sync });
      this.#pace.wrote(bytes);
      if (!sync) this.#unsynced = true;
      else if (this.#unsynced) {
        await syncFiles(this.#levelDirectory, /^\d+\.log$/);
        this.#unsynced = false;
      }
    } catch (error) {
      throw storeError(error);
    }
  }

  #waitingTables(): number {
    return Number(this.#level?.getProperty('leveldb.num-files-at-level0') ?? 0);
  }

  /** Syncs LevelDB's logs. All other data is in tables, which LevelDB has already synced. */
  async sync(): Promise<void> {
    this.#open();
    try {
      await syncFiles(this.#levelDirectory, /^\d+\.log$/);
    } catch (error) {
      throw storeError(error);
    }
  }

  cursor(range: Range): Cursor {
    return new LevelCursor(this.#open(), range, undefined);
  }

  snapshot(): Snapshot {
    return new LevelView(this.#open());
  }

  async compact({ from, to }: Range): Promise<void> {
    try {
      await this.#open().compactRange(from, to);
    } catch (error) {
      throw storeError(error);
    }
  }

  /** Every table of level 0 has batch rows, so compacting those empties the level. */
  async checkpoint(): Promise<void> {
    await this.compact(familyRange('batch'));
    let bytes = this.#upperLevelBytes();
    for (let polls = 0; bytes > levelOneBytesMax && polls < checkpointPollsMax; polls += 1) {
      await sleepFor(this.#system.timers, checkpointPollMs);
      const before = bytes;
      bytes = this.#upperLevelBytes();
      if (bytes < before) polls = 0;
    }
  }

  async checkpointBytes(): Promise<number> {
    const engineFiles = new DiskFiles(this.#levelDirectory);
    const logs = (await engineFiles.names()).filter((name) => name.endsWith('.log'));
    return (await totalBytes(engineFiles, logs)) + this.#upperLevelBytes();
  }

  /** The size of levels 0 and 1, which one compaction rewrites as a whole. */
  #upperLevelBytes(): number {
    // The columns of this table start with the level, its number of files and its megabytes.
    const levels = this.#open()
      .getProperty('leveldb.stats')
      .matchAll(/^ +[01] +\d+ +(\d+) /gm);
    return [...levels].reduce((sum, [, megabytes]) => sum + Number(megabytes) * 2 ** 20, 0);
  }

  async historyBytes(): Promise<number> {
    const files = new DiskFiles(this.#levelDirectory);
    const name = await manifestName(files);
    return name === undefined ? 0 : ((await files.size(name)) ?? 0);
  }

  /** Flushes the memtable. LevelDB does that before any compaction, even of an empty range. */
  async flush(): Promise<void> {
    await this.compact({ from: emptyKey, to: emptyKey });
  }

  async sizeBytes(): Promise<number> {
    return directoryBytes(this.#levelDirectory);
  }

  async remainsBytes(): Promise<number> {
    const engineFiles = new DiskFiles(this.#levelDirectory);
    return totalBytes(engineFiles, await deadTables(engineFiles));
  }

  #open(): Level {
    if (this.#level === undefined) throw new StoreError('closed');
    return this.#level;
  }

  /**
   * Validates LevelDB's files once per process. Repeating this when reopening after a write failure
   * would only stall reads.
   */
  async #checkOnce(): Promise<void> {
    if (this.#checked) return;
    const engineFiles = new DiskFiles(this.#levelDirectory);
    const stoppedCleanly = (await this.files.read(markerName)) !== undefined;
    const diedUnread = (await this.files.read(unreadName)) !== undefined;
    try {
      await this.#left.check();
      await shortenManifest(engineFiles, this.#system.log, () => this.#assertUnlocked());
      await checkEngine(engineFiles, { wanted: !stoppedCleanly && diedUnread, stoppedCleanly });
    } catch (error) {
      // If another process has the database open, its files change during the check. Report the
      // lock instead of corruption.
      await this.#assertUnlocked();
      const isDamage = error instanceof StoreError && error.code === 'cannot-open';
      if (!isDamage || !this.#salvages) throw error;
      const { detail = '' } = error;
      this.#system.log.warning('storage is damaged; salvaging the readable data', { detail });
      await salvage(engineFiles);
      this.#damage.push(detail);
      await checkEngine(engineFiles, { wanted: true, stoppedCleanly: false });
    }
    if (!diedUnread) await this.#markUnread();
    await this.#left.forget();
    this.#checked = true;
  }

  /**
   * Creates the `unread` marker. Tolerates a race with another starting process, since LevelDB's
   * lock admits only one of them.
   */
  async #markUnread(): Promise<void> {
    try {
      await this.files.write(unreadName, emptyBytes, true);
    } catch (error) {
      if ((await this.files.read(unreadName)) === undefined) throw error;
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
    const failure = await level.open().then(() => undefined, storeError);
    if (failure?.code === 'locked') throw failure;
  }

  async #prepare(): Promise<void> {
    if (this.#checked) return;
    try {
      await makeDirectory(this.#directory);
      await makeDirectory(this.#levelDirectory);
    } catch (error) {
      throw storeError(error);
    }
  }

  async #removeDeadTables(): Promise<void> {
    await this.#assertUnlocked();
    const engineFiles = new DiskFiles(this.#levelDirectory);
    for (const name of await deadTables(engineFiles)) await engineFiles.remove(name);
  }

  /**
   * Makes a new database durable. LevelDB syncs neither its manifest nor the directory on creation,
   * so without a synced write the database would not open after a power failure.
   */
  async #settleCreation(level: Level): Promise<void> {
    await level.batch().put(emptyKey, toValue(emptyBytes)).del(emptyKey).write({ sync: true });
    await syncFiles(this.#levelDirectory, /^(MANIFEST-|CURRENT$)/);
    await syncDirectory(this.#levelDirectory);
  }

  /** Runs the full compaction that a salvage, completed or interrupted, has requested. */
  async #merge(level: Level): Promise<void> {
    const engineFiles = new DiskFiles(this.#levelDirectory);
    if ((await engineFiles.read(unmergedName)) === undefined) return;
    await level.compactRange(emptyKey, lastKey);
    await engineFiles.remove(unmergedName);
  }

  async #dropped(): Promise<readonly string[]> {
    const log = await fileTail(join(this.#levelDirectory, 'LOG'), engineLogBytesMax);
    return log.split('\n').filter((line) => /dropping|Corruption/.test(line));
  }
}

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
async function deadTables(engineFiles: DiskFiles): Promise<readonly string[]> {
  const manifest = await readManifest(engineFiles);
  if (manifest === undefined) return [];
  const live = new Set(manifest.tables.map(({ number }) => number));
  const names = await engineFiles.names();
  return names.filter((name) => /^\d+\.ldb$/.test(name) && !live.has(Number.parseInt(name, 10)));
}
