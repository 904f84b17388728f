/**
 * An engine behind a commit log and an object buffer (Dynamo, section 6.1). A batch is written once
 * it is in the log: one append, whatever the engine is busy with. Its rows are read from the buffer
 * until they have moved to the engine (mover.ts), in larger batches, in which a row that was
 * written again and again appears once. So clients seldom wait for the engine, and it has less to
 * do.
 *
 * The buffer has no order, but lists the records of each slot, and what is due at each time. So a
 * cursor over these takes them from both (overlaid-cursor.ts), and a key that soon expires has
 * often gone before it would have moved. Any other cursor, and a snapshot, waits until everything
 * written before it has moved to the engine, and reads the engine.
 */
import { borrowedBytesMax, own } from '../../../base/bytes.ts';
import { StoreError } from '../../../base/errors.ts';
import { type Later, nothing } from '../../../base/later.ts';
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
/** Shares of the buffer: moving begins above the first, and ends below the second. */
const fullShare = 7 / 8;
const restShare = 13 / 16;
/** The share of the buffer that moves in one batch of the engine. */
const chunkShare = 1 / 64;
/**
 * The size of a log file as a share of the buffer; the space of a smaller one is given back sooner.
 */
const fileShare = 1 / 8;
/** If less than this share is written in a second, all of it is moved then. */
const quietMs = 1000;
const quietShare = 1 / 64;
/** An opening of the engine takes some 30 ms for each MB of history. */
const defaultHistoryBytesMax = 1024 * 1024;
const defaultLookEveryMs = 60_000;
const renewalRoomBytes = 64 * 1024 * 1024;

export interface BufferedStorageOptions {
  /** A power of two. */
  readonly bufferBytes?: number;
  /** When the engine is opened again (renewed-engine.ts). */
  readonly historyBytesMax?: number;
  readonly lookEveryMs?: number;
  readonly renewalRoomBytes?: number;
}

/** The state of one opening. */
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

  /** For reads, everything stays in the buffer and the log: moving it takes room on the disk. */
  async open(onFailure: OnFailure = nothing, purpose: Purpose = 'writes'): Promise<OpenNotes> {
    const { created, dropped } = await this.#engine.open((error) => {
      this.#opening?.mover.fail(error);
    }, purpose);
    try {
      const { crc32 } = this.#system.hashes;
      const log = new CommitLog(this.files, crc32, this.#bufferBytes * fileShare);
      const frame = await readMovedFrame(this.#engine, crc32);
      const left = await log.readLeft(frame, dropped.length > 0);
      // If the map is gone, its log is useless.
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
        // A batch under way fails by itself.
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
    await this.#writing?.catch(nothing);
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
      if (isEmpty) await this.#engine.sync().then(() => log.forgetAll(), nothing);
      await log.close();
    }
    await this.#engine.close();
  }

  get(key: Buffer, isUrgent?: boolean): Later<Buffer | undefined> {
    const row = this.#open().buffer.get(key);
    if (row === undefined) return this.#engine.get(key, isUrgent);
    return row === 'deleted' ? undefined : own(row);
  }

  recent(key: Buffer): Buffer | 'deleted' | undefined {
    const row = this.#opening?.buffer.get(key);
    return typeof row === 'object' && row.length > borrowedBytesMax ? undefined : row;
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

  /** Reads the whole buffer beside the engine. */
  #overlaidCursor(range: Range): Cursor {
    const { buffer } = this.#open();
    return new OverlaidCursor(range, () => {
      return { rows: buffer.rowsOf(range), to: range.to, cursor: this.#engine.cursor(range) };
    });
  }

  /**
   * Reads the engine once it has everything that was written before. If nothing moves any more,
   * nothing is written either, so that the buffer can be read beside it.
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
      // Compaction comes after everything written so far. The log must not tell it once more.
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

  /** If anything is missing, the whole storage is opened again and checked. */
  async #checkRenewed(engine: Engine, { created, dropped }: OpenNotes): Promise<void> {
    const frame = await readMovedFrame(engine, this.#system.hashes.crc32);
    const expected = this.#opening?.mover.frame ?? frame;
    if (created || dropped.length > 0 || frame !== expected) {
      const what = `${frame} of ${expected} batches; ${dropped.join('; ')}`;
      throw new StoreError('io', `the engine lost data when it was opened again: ${what}`);
    }
  }

  #open(): Opening {
    if (this.#opening === undefined) throw new StoreError('closed');
    return this.#opening;
  }
}

/** Reads what an earlier process has left in the log, and moves it if there is too much. */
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

/** The size of a buffer that takes all these frames; at least `leastBytes`. */
function bytesFor(frames: readonly Buffer[], leastBytes: number): number {
  const sum = frames.reduce((bytes, frame) => bytes + frame.length, 0);
  let size = leastBytes;
  while (size <= sum) size *= 2;
  return size;
}
