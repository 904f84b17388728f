/**
 * Puts a commit log and an object buffer in front of a storage engine (Dynamo, section 6.1). A
 * batch commits with a single log append, however busy the engine is. Its rows are served from the
 * buffer until they are flushed to the engine (buffer-flusher.ts) in larger batches that coalesce repeated
 * writes to a key. Clients therefore rarely wait for the engine, and the engine does less work.
 *
 * The buffer is unordered, but it indexes records by slot and cleanup index entries by time.
 * Cursors over those ranges merge the buffer with the engine (merging-cursor.ts), so a short-lived
 * key is often gone before it would be flushed. Snapshots and all other cursors wait for earlier
 * writes to be flushed and then read the engine.
 */
import { maxBorrowedBytes, ownedCopy } from '../../../base/bytes.ts';
import { StoreError } from '../../../base/errors.ts';
import { type MaybePromise, noop } from '../../../base/maybe-promise.ts';
import type { System, Timer } from '../../../base/runtime/interfaces.ts';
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
import { BufferFlusher, readLastFlushedFrame } from './buffer-flusher.ts';
import { CommitLog } from './commit-log.ts';
import { deferredCursor, deferredSnapshot } from './deferred-views.ts';
import { type CursorWindow, copyFirstBufferedRows, MergingCursor } from './merging-cursor.ts';
import { ObjectBuffer } from './object-buffer.ts';
import { ReopeningEngine } from './reopening-engine.ts';
import { type RowListRange, rowListsForRange } from './row-lists.ts';

const defaultBufferBytes = 32 * 1024 * 1024;
/**
 * Flushing starts when buffer usage exceeds the high-water fraction and stops at the low-water
 * fraction.
 */
const highWaterShare = 7 / 8;
const lowWaterShare = 13 / 16;
/** Fraction of the buffer that is flushed in one engine batch. */
const chunkShare = 1 / 64;
/** Log segment size as a fraction of the buffer. Smaller segments free their disk space sooner. */
const fileShare = 1 / 8;
/**
 * The whole buffer is flushed after `idleMs` without writes, which makes room for the next burst. If less
 * than `slowShare` of it was written in that time, the newest `retainedShare` stays. Rows that are
 * overwritten within that window never reach the engine, and the others leave it one batch at a time.
 */
const idleMs = 1000;
const slowShare = 1 / 64;
const retainedShare = 1 / 4;
/** Opening the engine takes about 30 ms per MB of MANIFEST. */
const defaultMaxManifestBytes = 1024 * 1024;
const defaultCheckIntervalMs = 60_000;
const reopenFreeBytes = 64 * 1024 * 1024;

export interface BufferedStorageOptions {
  /** Must be a power of two. */
  readonly bufferBytes?: number;
  /** These options control when the engine is reopened (reopening-engine.ts). */
  readonly maxManifestBytes?: number;
  readonly checkIntervalMs?: number;
  readonly reopenFreeBytes?: number;
}

/** State that exists only while storage is open. */
interface OpenState {
  readonly buffer: ObjectBuffer;
  readonly log: CommitLog;
  readonly flusher: BufferFlusher;
}

export class BufferedStorage implements Storage {
  readonly files: DataFiles;
  readonly #engine: ReopeningEngine;
  readonly #system: Pick<System, 'clock' | 'timers' | 'hashes' | 'random'>;
  readonly #bufferBytes: number;
  #state: OpenState | undefined;
  /** The batch that is being written, if there is one. */
  #writing: Promise<void> | undefined;
  #idleTimer: Timer | undefined;
  #writtenAtMs = 0;

  constructor(
    engine: StorageEngine,
    system: Pick<System, 'clock' | 'timers' | 'hashes' | 'random'>,
    {
      bufferBytes = defaultBufferBytes,
      maxManifestBytes = defaultMaxManifestBytes,
      checkIntervalMs = defaultCheckIntervalMs,
      reopenFreeBytes: minFreeBytes = reopenFreeBytes,
    }: BufferedStorageOptions = {},
  ) {
    this.files = engine.files;
    this.#engine = new ReopeningEngine(engine, {
      timers: system.timers,
      maxManifestBytes,
      checkIntervalMs,
      minFreeBytes,
      check: (result) => this.#checkReopened(engine, result),
    });
    this.#system = system;
    this.#bufferBytes = bufferBytes;
  }

  /**
   * When opened for reads, replayed rows stay in the buffer and log, because flushing them needs
   * disk space.
   */
  async open(
    onFailure: StorageFailureHandler = noop,
    purpose: OpenMode = 'writes',
  ): Promise<OpenResult> {
    const { created, dropped } = await this.#engine.open((error) => {
      this.#state?.flusher.fail(error);
    }, purpose);
    try {
      const { crc32 } = this.#system.hashes;
      const log = new CommitLog(this.files, crc32, this.#bufferBytes * fileShare);
      const frame = await readLastFlushedFrame(this.#engine, crc32);
      const recovered = await log.recover(frame, dropped.length > 0);
      // If the database had to be created, any existing commit log is useless.
      const frames = created ? [] : recovered.frames;
      const canFlush = purpose === 'writes';
      const buffer = new ObjectBuffer(
        canFlush ? this.#bufferBytes : bufferSizeFor(frames, this.#bufferBytes),
        this.#system.random.u48() % 2 ** 32,
      );
      const flusher = new BufferFlusher(this.#engine, buffer, log, {
        crc32,
        frame,
        chunkBytes: this.#bufferBytes * chunkShare,
        // If a batch is in flight, that batch reports the failure.
        onFailure: (error) => {
          if (this.#state !== undefined && this.#writing === undefined) onFailure(error);
        },
      });
      if (canFlush) await log.syncRecovered();
      await replay(frames, buffer, flusher);
      if (canFlush) {
        await flusher.flushed();
        await this.#engine.sync();
        await log.removeRecovered(flusher.frame);
      } else flusher.fail(new StoreError('full'));
      this.#state = { buffer, log, flusher };
      const tornBatches = created ? 0 : recovered.tornBatches;
      return { created, dropped: [...dropped, ...recovered.problems], tornBatches };
    } catch (error) {
      await this.#engine.close();
      throw error;
    }
  }

  async close(): Promise<void> {
    await this.#writing?.catch(noop);
    const state = this.#state;
    this.#state = undefined;
    this.#idleTimer?.cancel();
    this.#idleTimer = undefined;
    if (state !== undefined) {
      const { log, flusher } = state;
      const isEmpty = await flusher.flushed().then(
        () => true,
        () => false,
      );
      await flusher.stop(new StoreError('closed'));
      // Segments that cannot be deleted now are deleted by the next recovery.
      if (isEmpty)
        await this.#engine
          .sync()
          .then(() => log.removeAll())
          .catch(noop);
      await log.close();
    }
    await this.#engine.close();
  }

  get(key: Buffer, isUrgent?: boolean): MaybePromise<Buffer | undefined> {
    const row = this.#requireOpen().buffer.get(key);
    if (row === undefined) return this.#engine.get(key, isUrgent);
    return row === 'deleted' ? undefined : ownedCopy(row);
  }

  recent(key: Buffer): Buffer | 'deleted' | undefined {
    const row = this.#state?.buffer.get(key);
    return typeof row === 'object' && row.length > maxBorrowedBytes ? undefined : row;
  }

  batch(changes: readonly RowChange[], sync: boolean): Promise<void> | undefined {
    try {
      this.#writing = this.#write(changes, sync)?.finally(() => {
        this.#writing = undefined;
      });
      return this.#writing;
    } catch (error) {
      return Promise.reject(error);
    }
  }

  async sync(): Promise<void> {
    await this.#requireOpen().flusher.sync();
  }

  cursor(range: KeyRange): Cursor {
    const { buffer } = this.#requireOpen();
    if (!buffer.mayHold(range)) return this.#engine.cursor(range);
    const series = range.reverse === true ? undefined : rowListsForRange(range);
    if (series === undefined) return this.#cursorAfterFlush(range);
    if (series === 'long') return this.#mergingCursor(range);
    return new MergingCursor(range, (rest) => this.#openWindow(rest));
  }

  /** Returns a cursor that merges the engine's rows with a full scan of the buffer. */
  #mergingCursor(range: KeyRange): Cursor {
    const { buffer } = this.#requireOpen();
    return new MergingCursor(range, () => {
      return { rows: buffer.rowsInRange(range), to: range.to, cursor: this.#engine.cursor(range) };
    });
  }

  /**
   * Returns a cursor that reads the engine once all earlier writes are flushed. If flushing has
   * failed, writes have stopped too, so the cursor merges in the buffer instead.
   */
  #cursorAfterFlush(range: KeyRange): Cursor {
    const { flusher } = this.#requireOpen();
    return deferredCursor(
      flusher.flushed().then(
        () => this.#engine.cursor(range),
        () => this.#mergingCursor(range),
      ),
    );
  }

  #openWindow(range: KeyRange): CursorWindow {
    const { buffer } = this.#requireOpen();
    const window = copyFirstBufferedRows(range, rowListsForRange(range) as RowListRange, buffer);
    if (window !== undefined) {
      const { rows, to } = window;
      return { rows, to, cursor: this.#engine.cursor(to === range.to ? range : { ...range, to }) };
    }
    return { rows: [], to: range.to, cursor: this.#cursorAfterFlush(range) };
  }

  snapshot(): Snapshot {
    const { buffer, flusher } = this.#requireOpen();
    if (buffer.usedBytes === 0) return this.#engine.snapshot();
    const frozen = (): Snapshot => ({
      get: async (key) => this.get(key),
      cursor: (range) => this.cursor(range),
      close: async () => undefined,
    });
    return deferredSnapshot(flusher.flushed().then(() => this.#engine.snapshot(), frozen));
  }

  async compact(range: KeyRange): Promise<void> {
    await this.#requireOpen().flusher.flushed();
    await this.#engine.compact(range);
  }

  async convertRows(): Promise<boolean> {
    const { flusher } = this.#requireOpen();
    flusher.throwIfFailed();
    try {
      return await this.#engine.convertRows();
    } catch (error) {
      if (error instanceof StoreError) flusher.fail(error);
      throw error;
    }
  }

  async consolidate(): Promise<void> {
    const { log, flusher } = this.#requireOpen();
    if (this.#writing === undefined) log.rotate();
    await flusher.flushed();
    await flusher.trimLog();
    await this.#engine.consolidate();
  }

  /** Buffered rows are written twice more: to the engine's log, and to its tables. */
  get sizeScale(): number | undefined {
    return this.#engine.sizeScale;
  }

  async consolidationBytes(): Promise<number> {
    return 2 * this.#requireOpen().buffer.usedBytes + (await this.#engine.consolidationBytes());
  }

  async sizeBytes(): Promise<number> {
    return (await this.#engine.sizeBytes()) + (this.#state?.log.bytes ?? 0);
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

  #write(changes: readonly RowChange[], sync: boolean): Promise<void> | undefined {
    const { buffer, log, flusher } = this.#requireOpen();
    flusher.throwIfFailed();
    if (buffer.isOversized(changes)) return this.#writeOversized(changes);
    const frame = buffer.add(changes);
    if (frame === undefined)
      return Promise.resolve(flusher.waitForSpace()).then(() => this.#write(changes, sync));
    let logged = log.append(frame);
    if (sync) logged = Promise.resolve(logged).then(() => log.sync());
    if (logged !== undefined) return logged.then(() => this.#publish());
    this.#publish();
    return undefined;
  }

  /**
   * An oversized batch goes straight to the engine. Earlier writes are flushed and the log is dropped
   * first, so that recovery cannot replay them over this batch.
   */
  async #writeOversized(changes: readonly RowChange[]): Promise<void> {
    const { log, flusher } = this.#requireOpen();
    await flusher.flushed();
    await this.#engine.sync();
    await log.removeAll();
    await this.#engine.batch(changes, true);
  }

  #publish(): void {
    const { buffer, flusher } = this.#requireOpen();
    flusher.throwIfFailed();
    buffer.publish();
    if (buffer.usedBytes > this.#bufferBytes * highWaterShare)
      flusher.flushDownTo(this.#bufferBytes * lowWaterShare);
    this.#writtenAtMs = this.#system.clock.monotonicMs();
    this.#idleTimer ??= this.#flushIfIdle(buffer.end, idleMs);
  }

  /** Checks after `delayMs` how much has been written since the buffer ended at `end`. */
  #flushIfIdle(end: number, delayMs: number): Timer {
    const { clock, timers } = this.#system;
    return timers.after(delayMs, () => {
      this.#idleTimer = undefined;
      if (this.#state === undefined) return;
      const { buffer, flusher } = this.#state;
      const isSlow = buffer.end - end < (this.#bufferBytes * slowShare * delayMs) / idleMs;
      if (buffer.end === end) flusher.flushDownTo(0);
      else {
        if (isSlow) flusher.flushDownTo(this.#bufferBytes * retainedShare);
        const untilIdleMs = Math.ceil(this.#writtenAtMs + idleMs - clock.monotonicMs());
        this.#idleTimer = this.#flushIfIdle(buffer.end, Math.max(1, untilIdleMs));
      }
    });
  }

  /**
   * Throws if the engine lost data while reopening, which forces the whole store to be reopened and
   * verified.
   */
  async #checkReopened(engine: StorageEngine, { created, dropped }: OpenResult): Promise<void> {
    const frame = await readLastFlushedFrame(engine, this.#system.hashes.crc32);
    const expected = this.#state?.flusher.frame ?? frame;
    if (created || dropped.length > 0 || frame !== expected) {
      const detail = `${frame} of ${expected} batches; ${dropped.join('; ')}`;
      throw new StoreError('io', `the storage engine lost data while reopening: ${detail}`);
    }
  }

  #requireOpen(): OpenState {
    if (this.#state === undefined) throw new StoreError('closed');
    return this.#state;
  }
}

/** Replays recovered log frames into the buffer, flushing whenever it fills up. */
async function replay(
  frames: readonly Buffer[],
  buffer: ObjectBuffer,
  flusher: BufferFlusher,
): Promise<void> {
  for (const frame of frames) {
    while (!buffer.restore(frame)) await flusher.waitForSpace();
    buffer.publish();
  }
}

/** Returns a buffer size of at least `minBytes` that can hold all the frames. */
function bufferSizeFor(frames: readonly Buffer[], minBytes: number): number {
  const sum = frames.reduce((bytes, frame) => bytes + frame.length, 0);
  let size = minBytes;
  while (size <= sum) size *= 2;
  return size;
}
