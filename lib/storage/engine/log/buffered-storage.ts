/**
 * Puts a commit log and an object buffer in front of a storage engine (Dynamo, section 6.1). A
 * batch commits with a single log append, however busy the engine is. Its rows are served from the
 * buffer until they are flushed to the engine (mover.ts) in larger batches that coalesce repeated
 * writes to a key. Clients therefore rarely wait for the engine, and the engine does less work.
 *
 * The buffer is unordered, but it indexes records by slot and cleanup index entries by time.
 * Cursors over those ranges merge the buffer with the engine (overlaid-cursor.ts), so a short-lived
 * key is often gone before it would be flushed. Snapshots and all other cursors wait for earlier
 * writes to be flushed and then read the engine.
 */
import { maxBorrowedBytes, ownedCopy } from '../../../base/bytes.ts';
import { StoreError } from '../../../base/errors.ts';
import { type MaybePromise, noop } from '../../../base/later.ts';
import type { System, Timer } from '../../../base/runtime/ports.ts';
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
import { CommitLog } from './commit-log.ts';
import { lateCursor, lateSnapshot } from './late-views.ts';
import { Mover, readMovedFrame } from './mover.ts';
import { ObjectBuffer } from './object-buffer.ts';
import { beginningOf, OverlaidCursor, type Stretch } from './overlaid-cursor.ts';
import { RenewedEngine } from './renewed-engine.ts';
import { type Series, seriesOf } from './row-lists.ts';

const defaultBufferBytes = 32 * 1024 * 1024;
/**
 * Flushing starts when buffer usage exceeds the high-water fraction and stops at the low-water
 * fraction.
 */
const fullShare = 7 / 8;
const restShare = 13 / 16;
/** Fraction of the buffer that is flushed in one engine batch. */
const chunkShare = 1 / 64;
/** Log segment size as a fraction of the buffer. Smaller segments free their disk space sooner. */
const fileShare = 1 / 8;
/** The whole buffer is flushed if less than `idleShare` of it is written within `idleMs`. */
const quietMs = 1000;
const quietShare = 1 / 64;
/** Opening the engine takes about 30 ms per MB of MANIFEST. */
const defaultHistoryBytesMax = 1024 * 1024;
const defaultLookEveryMs = 60_000;
const renewalRoomBytes = 64 * 1024 * 1024;

export interface BufferedStorageOptions {
  /** Must be a power of two. */
  readonly bufferBytes?: number;
  /** These options control when the engine is reopened (renewed-engine.ts). */
  readonly historyBytesMax?: number;
  readonly lookEveryMs?: number;
  readonly renewalRoomBytes?: number;
}

/** State that exists only while storage is open. */
interface Opening {
  readonly buffer: ObjectBuffer;
  readonly log: CommitLog;
  readonly mover: Mover;
}

export class BufferedStorage implements Storage {
  readonly files: SmallFiles;
  readonly #engine: RenewedEngine;
  readonly #system: Pick<System, 'timers' | 'hashes' | 'random'>;
  readonly #bufferBytes: number;
  #opening: Opening | undefined;
  #writing: Promise<void> | undefined;
  #isWriting = false;
  #quietTimer: Timer | undefined;

  constructor(
    engine: Engine,
    system: Pick<System, 'timers' | 'hashes' | 'random'>,
    {
      bufferBytes = defaultBufferBytes,
      historyBytesMax = defaultHistoryBytesMax,
      lookEveryMs = defaultLookEveryMs,
      renewalRoomBytes: roomBytes = renewalRoomBytes,
    }: BufferedStorageOptions = {},
  ) {
    this.files = engine.files;
    this.#engine = new RenewedEngine(engine, {
      timers: system.timers,
      historyBytesMax,
      lookEveryMs,
      roomBytes,
      check: (notes) => this.#checkRenewed(engine, notes),
    });
    this.#system = system;
    this.#bufferBytes = bufferBytes;
  }

  /**
   * When opened for reads, replayed rows stay in the buffer and log, because flushing them needs
   * disk space.
   */
  async open(onFailure: OnFailure = noop, purpose: Purpose = 'writes'): Promise<OpenNotes> {
    const { created, dropped } = await this.#engine.open((error) => {
      this.#opening?.mover.fail(error);
    }, purpose);
    try {
      const { crc32 } = this.#system.hashes;
      const log = new CommitLog(this.files, crc32, this.#bufferBytes * fileShare);
      const frame = await readMovedFrame(this.#engine, crc32);
      const left = await log.readLeft(frame, dropped.length > 0);
      // If the database had to be created, any existing commit log is useless.
      const frames = created ? [] : left.frames;
      const mayMove = purpose === 'writes';
      const buffer = new ObjectBuffer(
        mayMove ? this.#bufferBytes : bytesFor(frames, this.#bufferBytes),
        this.#system.random.u48() % 2 ** 32,
      );
      const mover = new Mover(this.#engine, buffer, log, {
        crc32,
        frame,
        chunkBytes: this.#bufferBytes * chunkShare,
        // If a batch is in flight, that batch reports the failure.
        onFailure: (error) => {
          if (this.#opening !== undefined && !this.#isWriting) onFailure(error);
        },
      });
      await restore(frames, buffer, mover);
      if (mayMove) {
        await mover.reached();
        await this.#engine.sync();
        await log.removeLeft(mover.frame);
      } else mover.fail(new StoreError('full'));
      this.#opening = { buffer, log, mover };
      const tornOff = created ? 0 : left.tornOff;
      return { created, dropped: [...dropped, ...left.problems], tornOff };
    } catch (error) {
      await this.#engine.close();
      throw error;
    }
  }

  async close(): Promise<void> {
    await this.#writing?.catch(noop);
    const opening = this.#opening;
    this.#opening = undefined;
    this.#quietTimer?.cancel();
    this.#quietTimer = undefined;
    if (opening !== undefined) {
      const { log, mover } = opening;
      const isEmpty = await mover.reached().then(
        () => true,
        () => false,
      );
      await mover.stop(new StoreError('closed'));
      if (isEmpty) await this.#engine.sync().then(() => log.forgetAll(), noop);
      await log.close();
    }
    await this.#engine.close();
  }

  get(key: Buffer, isUrgent?: boolean): MaybePromise<Buffer | undefined> {
    const row = this.#open().buffer.get(key);
    if (row === undefined) return this.#engine.get(key, isUrgent);
    return row === 'deleted' ? undefined : ownedCopy(row);
  }

  recent(key: Buffer): Buffer | 'deleted' | undefined {
    const row = this.#opening?.buffer.get(key);
    return typeof row === 'object' && row.length > maxBorrowedBytes ? undefined : row;
  }

  batch(changes: readonly RowChange[], sync: boolean): Promise<void> {
    this.#isWriting = true;
    this.#writing = this.#write(changes, sync).finally(() => {
      this.#isWriting = false;
    });
    return this.#writing;
  }

  async sync(): Promise<void> {
    await this.#open().mover.sync();
  }

  cursor(range: Range): Cursor {
    const { buffer } = this.#open();
    if (!buffer.mayHold(range)) return this.#engine.cursor(range);
    const series = range.reverse === true ? undefined : seriesOf(range);
    if (series === undefined) return this.#movedCursor(range);
    if (series === 'long') return this.#overlaidCursor(range);
    return new OverlaidCursor(range, (rest) => this.#stretch(rest));
  }

  /** Returns a cursor that merges the engine's rows with a full scan of the buffer. */
  #overlaidCursor(range: Range): Cursor {
    const { buffer } = this.#open();
    return new OverlaidCursor(range, () => {
      return { rows: buffer.rowsOf(range), to: range.to, cursor: this.#engine.cursor(range) };
    });
  }

  /**
   * Returns a cursor that reads the engine once all earlier writes are flushed. If flushing has
   * failed, writes have stopped too, so the cursor merges in the buffer instead.
   */
  #movedCursor(range: Range): Cursor {
    const { mover } = this.#open();
    return lateCursor(
      mover.reached().then(
        () => this.#engine.cursor(range),
        () => this.#overlaidCursor(range),
      ),
    );
  }

  #stretch(range: Range): Stretch {
    const { buffer } = this.#open();
    const beginning = beginningOf(range, seriesOf(range) as Series, buffer);
    if (beginning !== undefined) {
      return { ...beginning, cursor: this.#engine.cursor({ ...range, to: beginning.to }) };
    }
    return { rows: [], to: range.to, cursor: this.#movedCursor(range) };
  }

  snapshot(): Snapshot {
    const { buffer, mover } = this.#open();
    if (buffer.usedBytes === 0) return this.#engine.snapshot();
    const frozen = (): Snapshot => ({
      get: async (key) => this.get(key),
      cursor: (range) => this.cursor(range),
      close: async () => undefined,
    });
    return lateSnapshot(mover.reached().then(() => this.#engine.snapshot(), frozen));
  }

  async compact(range: Range): Promise<void> {
    await this.#open().mover.reached();
    await this.#engine.compact(range);
  }

  async checkpoint(): Promise<void> {
    const { log, mover } = this.#open();
    if (!this.#isWriting) log.rotate();
    await mover.reached();
    await mover.trimLog();
    await this.#engine.checkpoint();
  }

  /** Buffered rows are written twice more: to the engine's log, and to its tables. */
  async checkpointBytes(): Promise<number> {
    return 2 * this.#open().buffer.usedBytes + (await this.#engine.checkpointBytes());
  }

  async sizeBytes(): Promise<number> {
    return (await this.#engine.sizeBytes()) + (this.#opening?.log.bytes ?? 0);
  }

  remainsBytes(): Promise<number> {
    return this.#engine.remainsBytes();
  }

  async #write(changes: readonly RowChange[], sync: boolean): Promise<void> {
    const { buffer, log, mover } = this.#open();
    mover.assertWell();
    if (buffer.isTooLong(changes)) {
      // An oversized batch goes straight to the engine. Flush earlier writes and drop the log
      // first, so that recovery cannot replay them over this batch.
      await mover.reached();
      await this.#engine.sync();
      await log.forgetAll();
      return this.#engine.batch(changes, true);
    }
    let frame = buffer.add(changes);
    while (frame === undefined) {
      await mover.progress();
      frame = buffer.add(changes);
    }
    await log.append(frame);
    if (sync) await log.sync();
    mover.assertWell();
    buffer.publish();
    if (buffer.usedBytes > this.#bufferBytes * fullShare)
      mover.leave(this.#bufferBytes * restShare);
    this.#quietTimer ??= this.#moveIfQuiet(buffer.end);
  }

  #moveIfQuiet(end: number): Timer {
    return this.#system.timers.after(quietMs, () => {
      this.#quietTimer = undefined;
      if (this.#opening === undefined) return;
      const { buffer, mover } = this.#opening;
      if (buffer.end - end < this.#bufferBytes * quietShare) mover.leave(0);
      else this.#quietTimer = this.#moveIfQuiet(buffer.end);
    });
  }

  /**
   * Throws if the engine lost data while reopening, which forces the whole store to be reopened and
   * verified.
   */
  async #checkRenewed(engine: Engine, { created, dropped }: OpenNotes): Promise<void> {
    const frame = await readMovedFrame(engine, this.#system.hashes.crc32);
    const expected = this.#opening?.mover.frame ?? frame;
    if (created || dropped.length > 0 || frame !== expected) {
      const what = `${frame} of ${expected} batches; ${dropped.join('; ')}`;
      throw new StoreError('io', `the storage engine lost data while reopening: ${what}`);
    }
  }

  #open(): Opening {
    if (this.#opening === undefined) throw new StoreError('closed');
    return this.#opening;
  }
}

/** Replays recovered log frames into the buffer, flushing whenever it fills up. */
async function restore(
  frames: readonly Buffer[],
  buffer: ObjectBuffer,
  mover: Mover,
): Promise<void> {
  for (const frame of frames) {
    while (!buffer.restore(frame)) await mover.progress();
    buffer.publish();
  }
}

/** Returns a buffer size of at least `minBytes` that can hold all the frames. */
function bytesFor(frames: readonly Buffer[], leastBytes: number): number {
  const sum = frames.reduce((bytes, frame) => bytes + frame.length, 0);
  let size = leastBytes;
  while (size <= sum) size *= 2;
  return size;
}
