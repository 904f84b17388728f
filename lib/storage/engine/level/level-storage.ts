/**
 * The real storage: LevelDB (classic-level), in the subdirectory `level` of the data directory,
 * beside the small files. `store.ts` finds the data that LevelDB is known to lose without an error.
 *
 * - No compression: a flipped bit in a compressed block aborts the process.
 * - LevelDB maps whole tables into memory without a limit: its block cache is not used for mapped,
 *   uncompressed tables, and resident memory grows to `maxOpenFiles * maxFileSize`. That product is
 *   set to the budget: with 1 M records (190 MB) read at random and scanned, 64 MB stay resident
 *   against 175 MB with LevelDB's defaults, at some 40 us a read against 10.
 * - LevelDB closes a full log without syncing it. A synced batch in the next log would then be
 *   durable while unsynced ones before it are not; `batch` syncs the older logs itself.
 * - A synchronous read takes 3 us while the data is in memory, an asynchronous one three times
 *   that; but on a cold disk a synchronous read stops the whole node. So the mean time of reads
 *   decides which kind is used.
 */
import { join } from 'node:path';
import { ClassicLevel } from 'classic-level';
import { emptyBytes } from '../../../base/bytes.ts';
import { StoreError } from '../../../base/errors.ts';
import { type Later, nothing } from '../../../base/later.ts';
import { pause, type System } from '../../../base/runtime/ports.ts';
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
  /** LevelDB's minimum for both: 64 tables (10 files are something else) of 1 MB are mapped. */
  maxOpenFiles: 74,
  maxFileSize: 1024 * 1024,
  /** Only tables that could not be mapped use it. */
  cacheSize: 1024 * 1024,
  /**
   * Twice LevelDB's default. More writes of the same keys are merged in it, which saves a tenth of
   * the CPU time of a write.
   */
  writeBufferSize: 8 * 1024 * 1024,
} as const;

/** If synchronous reads take longer than this on average, asynchronous ones are cheaper. */
const coldReadMs = 0.1;
/**
 * The weight of the latest read in the mean, and the most it counts for, so that a single pause
 * changes nothing.
 */
const readWeight = 1 / 16;
const readMsMax = 0.5;
/** While reads are cold, every so many one is made synchronously to see whether they still are. */
const readsPerProbe = 32;
/** How much of the engine's log is read; the log of one opening is far smaller. */
const engineLogBytesMax = 1024 * 1024;
/** LevelDB compacts level 1 until it is below this size. */
const levelOneBytesMax = 10 * 1024 * 1024;
/** Polls without progress until a checkpoint stops waiting: the compaction may have failed. */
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
  /** Why the engine has not all that it had. */
  readonly #damage: string[] = [];
  #unsynced = false;
  #readMeanMs = 0;
  #readsSinceProbe = 0;

  /** `salvages`: damaged files are opened with what can be read in them. */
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

  async open(_onFailure: OnFailure = nothing, purpose: Purpose = 'writes'): Promise<OpenNotes> {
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

  /** Without the list the next opening knows less about the files, and opens them all the same. */
  async #noteLeft(): Promise<void> {
    try {
      await this.#left.note();
    } catch (error) {
      const { message } = storeError(error);
      this.#system.log.warning('what the storage leaves could not be noted', { message });
    }
  }

  recent(): undefined {}

  get(key: Buffer, isUrgent = false): Later<Buffer | undefined> {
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
    if (pauseMs > 0) await pause(this.#system.timers, pauseMs);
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

  /** Syncs the logs. Data that is in no log any more is in tables, which LevelDB has synced. */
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
      await pause(this.#system.timers, checkpointPollMs);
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

  /** LevelDB writes its memory to a table before it compacts, even if the range is empty. */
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
   * Checks once per process: after a fence reads would wait for it, and the tables were read
   * already.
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
      // While another process has the map open, its files change under the check.
      await this.#assertUnlocked();
      const isDamage = error instanceof StoreError && error.code === 'cannot-open';
      if (!isDamage || !this.#salvages) throw error;
      const { detail = '' } = error;
      this.#system.log.warning('the storage is damaged: what can be read is kept', { detail });
      await salvage(engineFiles);
      this.#damage.push(detail);
      await checkEngine(engineFiles, { wanted: true, stoppedCleanly: false });
    }
    if (!diedUnread) await this.#markUnread();
    await this.#left.forget();
    this.#checked = true;
  }

  /** Another process may open the storage just now and do the same; the engine's lock decides. */
  async #markUnread(): Promise<void> {
    try {
      await this.files.write(unreadName, emptyBytes, true);
    } catch (error) {
      if ((await this.files.read(unreadName)) === undefined) throw error;
    }
  }

  /** LevelDB looks at the lock before anything else, and is told to open nothing. */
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
   * A new map whose first write was not synced does not even open after a power cut: LevelDB syncs
   * neither its manifest nor the directory when it creates them.
   */
  async #settleCreation(level: Level): Promise<void> {
    await level.batch().put(emptyKey, toValue(emptyBytes)).del(emptyKey).write({ sync: true });
    await syncFiles(this.#levelDirectory, /^(MANIFEST-|CURRENT$)/);
    await syncDirectory(this.#levelDirectory);
  }

  /** After a salvage, or one that was interrupted. */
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
 * What a compaction has written until the disk was full. LevelDB removes it only once it is open,
 * which takes some room.
 */
async function deadTables(engineFiles: DiskFiles): Promise<readonly string[]> {
  const manifest = await readManifest(engineFiles);
  if (manifest === undefined) return [];
  const live = new Set(manifest.tables.map(({ number }) => number));
  const names = await engineFiles.names();
  return names.filter((name) => /^\d+\.ldb$/.test(name) && !live.has(Number.parseInt(name, 10)));
}
