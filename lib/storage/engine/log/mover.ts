/**
 * Moves rows from the object buffer to the engine (the writer thread of Dynamo, section 6.1), in
 * batches that also store up to which frame the engine is complete; after a crash the log is read
 * from there on. A row is left out if a newer row of the key is on the disk in the log. A file of
 * the log is removed once the engine has its content on the disk. So a crash or a power cut always
 * leaves a consistent state: if a batch is there, all earlier ones are, in the engine or in the
 * log.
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

/** A caller that waits until the engine has reached this position. */
interface Waiter {
  readonly position: number;
  readonly reached: Deferred<void>;
}

/** The number of the last frame that the engine has; 0: none. */
export async function readMovedFrame(engine: Storage, crc32: Crc32): Promise<number> {
  const row = await engine.get(movedKey);
  return row !== undefined && isSound(movedKey, row, crc32) ? readU48(row, bodyStart) : 0;
}

export interface MoverOptions {
  readonly crc32: Crc32;
  /** Number of the last frame that the engine has. */
  readonly frame: number;
  /** How many bytes of frames move in one batch of the engine. */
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
  /** Positions: up to where to move, and up to where the log is synced. */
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

  /** Number of the last frame that the engine has. */
  get frame(): number {
    return this.#frame;
  }

  /** Moves the oldest rows until at most so many bytes are left. */
  leave(bytes: number): void {
    this.#moveTo(this.#buffer.end - bytes);
  }

  /** Settles in the turn in which everything now in the buffer has moved. */
  reached(): Deferred<void> {
    const reached = new Deferred<void>();
    const position = this.#buffer.end;
    if (this.#failure !== undefined) reached.fail(this.#failure);
    else if (position === this.#buffer.start) reached.settle();
    else {
      this.#waiters.push({ position, reached });
      this.#moveTo(position);
    }
    return reached;
  }

  /** Settles after the next batch has moved. */
  progress(): Deferred<void> {
    if (this.#failure === undefined) this.leave(0);
    return this.#room;
  }

  /** Syncs everything that is in the buffer now. */
  async sync(): Promise<void> {
    const { end } = this.#buffer;
    await this.#log.sync();
    this.#synced = Math.max(this.#synced, end);
  }

  /** Settles once the complete log files whose frames have all moved are removed. */
  async trimLog(): Promise<void> {
    await this.#forgetting;
    this.assertWell();
    this.#forget();
    await this.#forgetting;
  }

  /** The engine has failed: nothing moves any more. */
  fail(error: StoreError): void {
    this.#failed(error);
  }

  /** Throws if moving has failed. */
  assertWell(): void {
    if (this.#failure !== undefined) throw this.#failure;
  }

  /** Fails all waiters with `why`. Nothing moves any more once this has returned. */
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
        // Move what was written in the last moment.
        this.#moveTo(0);
      },
      (error: unknown) => this.#failed(error),
    );
  }

  async #move(): Promise<void> {
    // A sync allows more rows to be left out; it is skipped if a caller waits.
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
    room.settle();
    while ((this.#waiters[0]?.position ?? Number.POSITIVE_INFINITY) <= position) {
      this.#waiters.shift()?.reached.settle();
    }
  }

  /** Removes files of the log that are no longer needed. */
  #forget(): void {
    const frame = this.#frame;
    if (this.#forgetting !== undefined || !this.#log.mayForget(frame)) return;
    this.#forgetting = this.#engine
      .sync()
      .then(() => this.#log.forget(frame))
      .then(
        () => {
          this.#forgetting = undefined;
          // More frames may have moved during the sync.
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
