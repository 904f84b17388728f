/**
 * Flushes rows from the object buffer to the engine (Dynamo's writer thread, section 6.1). Each
 * engine batch also stores the last frame number it covers, where log replay resumes after a crash.
 * A row is skipped if a newer row for its key is already synced in the log, and a log segment is
 * deleted only after the engine has synced its contents. A crash or power failure therefore leaves
 * a consistent prefix: if a batch survives, so do all earlier ones, in the engine or the log.
 *
 * A large frame reaches the engine in parts, once it is synced in the log. The last part stores the frame
 * number, so a crash in between replays the whole frame.
 */
import { readU48, writeU48 } from '../../../base/bytes.ts';
import { StoreError } from '../../../base/errors.ts';
import { Deferred } from '../../../base/maybe-promise.ts';
import { nodeMetadataKey } from '../keys.ts';
import { buildChecksummedRow, type Crc32, isRowIntact, rowBodyStart } from '../row.ts';
import type { RowChange, Storage, StorageFailureHandler } from '../storage.ts';
import type { CommitLog } from './commit-log.ts';
import type { ObjectBuffer } from './object-buffer.ts';

export const flushedFrameKey: Buffer = nodeMetadataKey('moved-frame');

/** A caller waiting for the buffer to be flushed up to `position`. */
interface Waiter {
  readonly position: number;
  readonly flushed: Deferred<void>;
}

/** Returns the number of the last frame flushed to the engine, or 0 if none. */
export async function readLastFlushedFrame(engine: Storage, crc32: Crc32): Promise<number> {
  const row = await engine.get(flushedFrameKey);
  return row !== undefined && isRowIntact(flushedFrameKey, row, crc32)
    ? readU48(row, rowBodyStart)
    : 0;
}

export interface BufferFlusherOptions {
  readonly crc32: Crc32;
  /** Number of the last frame flushed to the engine. */
  readonly frame: number;
  /** Bytes of frames to flush in one engine batch. */
  readonly chunkBytes: number;
  readonly onFailure: StorageFailureHandler;
}

export class BufferFlusher {
  readonly #engine: Storage;
  readonly #buffer: ObjectBuffer;
  readonly #log: CommitLog;
  readonly #options: BufferFlusherOptions;
  #frame: number;
  #failure: StoreError | undefined;
  /** Buffer positions: the flush target, and the end of the synced part of the log. */
  #target = 0;
  #synced = 0;
  /** Ordered by position. */
  #waiters: Waiter[] = [];
  #spaceFreed = new Deferred<void>();
  #flushing: Promise<void> | undefined;
  #trimming: Promise<void> | undefined;

  constructor(
    engine: Storage,
    buffer: ObjectBuffer,
    log: CommitLog,
    options: BufferFlusherOptions,
  ) {
    this.#engine = engine;
    this.#buffer = buffer;
    this.#log = log;
    this.#options = options;
    this.#frame = options.frame;
  }

  /** Number of the last frame flushed to the engine. */
  get frame(): number {
    return this.#frame;
  }

  /** Flushes the oldest rows until at most `bytes` remain in the buffer. */
  flushDownTo(bytes: number): void {
    this.#flushTo(this.#buffer.end - bytes);
  }

  /**
   * Flushes everything currently in the buffer. Resolves in the tick in which the flush completes.
   */
  flushed(): Deferred<void> {
    const flushed = new Deferred<void>();
    const position = this.#buffer.end;
    if (this.#failure !== undefined) flushed.reject(this.#failure);
    else if (position === this.#buffer.start) flushed.resolve();
    else {
      this.#waiters.push({ position, flushed });
      this.#flushTo(position);
    }
    return flushed;
  }

  /** Starts flushing, and resolves once the next engine batch has freed buffer space. */
  waitForSpace(): Deferred<void> {
    if (this.#failure === undefined) this.flushDownTo(0);
    return this.#spaceFreed;
  }

  /** Syncs the commit log for everything currently in the buffer. */
  async sync(): Promise<void> {
    const { end } = this.#buffer;
    await this.#log.sync();
    this.#synced = Math.max(this.#synced, end);
  }

  /** Deletes the complete log segments whose frames have all been flushed. */
  async trimLog(): Promise<void> {
    await this.#trimming;
    this.throwIfFailed();
    this.#startTrim();
    await this.#trimming;
  }

  /** Reports an engine failure and stops flushing. */
  fail(error: StoreError): void {
    this.#handleFailure(error);
  }

  throwIfFailed(): void {
    if (this.#failure !== undefined) throw this.#failure;
  }

  /** Rejects all waiters with `reason` and waits for any flush in progress to finish. */
  async stop(reason: StoreError): Promise<void> {
    this.#abort(reason);
    await this.#flushing;
    await this.#trimming;
  }

  #flushTo(target: number): void {
    this.#target = Math.max(this.#target, target);
    if (this.#flushing !== undefined || this.#failure !== undefined) return;
    if (this.#buffer.start >= this.#target) return;
    this.#flushing = this.#flush().then(
      () => {
        this.#flushing = undefined;
        // The target may have advanced while the flush was finishing.
        this.#flushTo(0);
      },
      (error: unknown) => this.#handleFailure(error),
    );
  }

  async #flush(): Promise<void> {
    const { chunkBytes } = this.#options;
    // Syncing first lets more overwritten rows be skipped, but is not worth delaying a waiting
    // caller.
    if (this.#waiters.length === 0) await this.sync();
    while (this.#buffer.start < this.#target && this.#failure === undefined) {
      const to = this.#waiters[0]?.position ?? this.#buffer.end;
      const synced = Math.min(to, this.#synced);
      const batch = this.#buffer.nextFlushBatch(to, synced, chunkBytes);
      const { end, number = this.#frame } = batch;
      const isLarge = end - this.#buffer.start > 2 * chunkBytes;
      // Sync before splitting: after a crash, recovery needs the log to finish a partly flushed frame.
      if (isLarge && end > this.#synced) await this.sync();
      for (const { changes, frame } of batch.parts(
        isLarge ? chunkBytes / 4 : Number.POSITIVE_INFINITY,
      ))
        await this.#engine.batch([...changes, this.#flushedFrameRow(frame ?? number)], false);
      this.#frame = number;
      this.#buffer.release(end);
      this.#notifyWaiters(end);
      this.#startTrim();
    }
  }

  #notifyWaiters(position: number): void {
    const spaceFreed = this.#spaceFreed;
    this.#spaceFreed = new Deferred();
    spaceFreed.resolve();
    while ((this.#waiters[0]?.position ?? Number.POSITIVE_INFINITY) <= position) {
      this.#waiters.shift()?.flushed.resolve();
    }
  }

  /** Syncs the engine, then deletes the log segments that are no longer needed. */
  #startTrim(): void {
    const frame = this.#frame;
    if (this.#trimming !== undefined || !this.#log.canTrim(frame)) return;
    this.#trimming = this.#engine
      .sync()
      .then(() => this.#log.trim(frame))
      .then(
        () => {
          this.#trimming = undefined;
          // More frames may have been flushed during the sync.
          if (this.#failure === undefined) this.#startTrim();
        },
        (error: unknown) => this.#handleFailure(error),
      );
  }

  #handleFailure(error: unknown): void {
    if (!(error instanceof StoreError)) throw error;
    if (this.#failure !== undefined) return;
    this.#abort(error);
    this.#options.onFailure(error);
  }

  #abort(reason: StoreError): void {
    this.#failure ??= reason;
    this.#spaceFreed.reject(reason);
    for (const { flushed } of this.#waiters.splice(0)) flushed.reject(reason);
  }

  #flushedFrameRow(frame: number): RowChange {
    const fill = (row: Buffer, offset: number): void => {
      writeU48(row, frame, offset);
    };
    return {
      key: flushedFrameKey,
      row: buildChecksummedRow(flushedFrameKey, 6, fill, this.#options.crc32),
    };
  }
}
