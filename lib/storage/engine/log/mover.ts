/**
 * Flushes rows from the object buffer to the engine (Dynamo's writer thread, section 6.1). Each
 * engine batch also stores the last frame number it covers, where log replay resumes after a crash.
 * A row is skipped if a newer row for its key is already synced in the log, and a log segment is
 * deleted only after the engine has synced its contents. A crash or power failure therefore leaves
 * a consistent prefix: if a batch survives, so do all earlier ones, in the engine or the log.
 */
import { readU48, writeU48 } from '../../../base/bytes.ts';
import { StoreError } from '../../../base/errors.ts';
import { Deferred } from '../../../base/later.ts';
import { metaKey } from '../keys.ts';
import { bodyStart, type Crc32, isSound, sealRow } from '../row.ts';
import type { OnFailure, RowChange, Storage } from '../storage.ts';
import type { CommitLog } from './commit-log.ts';
import type { ObjectBuffer } from './object-buffer.ts';

const movedKey = metaKey('moved-frame');

/** A caller waiting for the buffer to be flushed up to `position`. */
interface Waiter {
  readonly position: number;
  readonly reached: Deferred<void>;
}

/** Returns the number of the last frame flushed to the engine, or 0 if none. */
export async function readMovedFrame(engine: Storage, crc32: Crc32): Promise<number> {
  const row = await engine.get(movedKey);
  return row !== undefined && isSound(movedKey, row, crc32) ? readU48(row, bodyStart) : 0;
}

export interface MoverOptions {
  readonly crc32: Crc32;
  /** Number of the last frame flushed to the engine. */
  readonly frame: number;
  /** Bytes of frames to flush in one engine batch. */
  readonly chunkBytes: number;
  readonly onFailure: OnFailure;
}

export class Mover {
  readonly #engine: Storage;
  readonly #buffer: ObjectBuffer;
  readonly #log: CommitLog;
  readonly #options: MoverOptions;
  #frame: number;
  #failure: StoreError | undefined;
  /** Buffer positions: the flush target, and the end of the synced part of the log. */
  #goal = 0;
  #synced = 0;
  /** Ordered by position. */
  #waiters: Waiter[] = [];
  #room = new Deferred<void>();
  #moving: Promise<void> | undefined;
  #forgetting: Promise<void> | undefined;

  constructor(engine: Storage, buffer: ObjectBuffer, log: CommitLog, options: MoverOptions) {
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
  leave(bytes: number): void {
    this.#moveTo(this.#buffer.end - bytes);
  }

  /**
   * Flushes everything currently in the buffer. Resolves in the tick in which the flush completes.
   */
  reached(): Deferred<void> {
    const reached = new Deferred<void>();
    const position = this.#buffer.end;
    if (this.#failure !== undefined) reached.fail(this.#failure);
    else if (position === this.#buffer.start) reached.resolve();
    else {
      this.#waiters.push({ position, reached });
      this.#moveTo(position);
    }
    return reached;
  }

  /** Starts flushing, and resolves once the next engine batch has freed buffer space. */
  progress(): Deferred<void> {
    if (this.#failure === undefined) this.leave(0);
    return this.#room;
  }

  /** Syncs the commit log for everything currently in the buffer. */
  async sync(): Promise<void> {
    const { end } = this.#buffer;
    await this.#log.sync();
    this.#synced = Math.max(this.#synced, end);
  }

  /** Deletes the complete log segments whose frames have all been flushed. */
  async trimLog(): Promise<void> {
    await this.#forgetting;
    this.assertWell();
    this.#forget();
    await this.#forgetting;
  }

  /** Reports an engine failure and stops flushing. */
  fail(error: StoreError): void {
    this.#failed(error);
  }

  assertWell(): void {
    if (this.#failure !== undefined) throw this.#failure;
  }

  /** Rejects all waiters with `reason` and waits for any flush in progress to finish. */
  async stop(why: StoreError): Promise<void> {
    this.#end(why);
    await this.#moving;
    await this.#forgetting;
  }

  #moveTo(goal: number): void {
    this.#goal = Math.max(this.#goal, goal);
    if (this.#moving !== undefined || this.#failure !== undefined) return;
    if (this.#buffer.start >= this.#goal) return;
    this.#moving = this.#move().then(
      () => {
        this.#moving = undefined;
        // The target may have advanced while the flush was finishing.
        this.#moveTo(0);
      },
      (error: unknown) => this.#failed(error),
    );
  }

  async #move(): Promise<void> {
    // Syncing first lets more overwritten rows be skipped, but is not worth delaying a waiting
    // caller.
    if (this.#waiters.length === 0) await this.sync();
    while (this.#buffer.start < this.#goal && this.#failure === undefined) {
      const to = this.#waiters[0]?.position ?? this.#buffer.end;
      const synced = Math.min(to, this.#synced);
      const {
        changes,
        end,
        number = this.#frame,
      } = this.#buffer.next(to, synced, this.#options.chunkBytes);
      await this.#engine.batch([...changes, this.#movedRow(number)], false);
      this.#frame = number;
      this.#buffer.moved(end);
      this.#tell(end);
      this.#forget();
    }
  }

  #tell(position: number): void {
    const room = this.#room;
    this.#room = new Deferred();
    room.resolve();
    while ((this.#waiters[0]?.position ?? Number.POSITIVE_INFINITY) <= position) {
      this.#waiters.shift()?.reached.resolve();
    }
  }

  /** Syncs the engine, then deletes the log segments that are no longer needed. */
  #forget(): void {
    const frame = this.#frame;
    if (this.#forgetting !== undefined || !this.#log.mayForget(frame)) return;
    this.#forgetting = this.#engine
      .sync()
      .then(() => this.#log.forget(frame))
      .then(
        () => {
          this.#forgetting = undefined;
          // More frames may have been flushed during the sync.
          if (this.#failure === undefined) this.#forget();
        },
        (error: unknown) => this.#failed(error),
      );
  }

  #failed(error: unknown): void {
    if (!(error instanceof StoreError)) throw error;
    if (this.#failure !== undefined) return;
    this.#end(error);
    this.#options.onFailure(error);
  }

  #end(why: StoreError): void {
    this.#failure ??= why;
    this.#room.fail(why);
    for (const { reached } of this.#waiters.splice(0)) reached.fail(why);
  }

  #movedRow(frame: number): RowChange {
    const fill = (row: Buffer, offset: number): void => {
      writeU48(row, frame, offset);
    };
    return { key: movedKey, row: sealRow(movedKey, 6, fill, this.#options.crc32) };
  }
}
