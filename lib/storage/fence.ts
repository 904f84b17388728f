/**
 * Recovers from a failed batch. LevelDB may have lost track of its own log then: what it
 * acknowledges from there on can vanish at the next start (400 of 1001 synced writes did, after a
 * disk was full for a while). Closing and opening it again loses nothing, but needs room.
 *
 *   the disk failed    the map is closed, opened and checked
 *   the disk is full   the same, once there is room. Until then the map stays open for reads.
 *                      What a failed compaction holds counts as room: an opening gives it back
 *
 * A *ballast* file keeps what an opening for reads may need: LevelDB writes its log, of up to two
 * write buffers, to tables. So a process that starts on a full disk removes the ballast, serves
 * reads, and makes it again with the room that the log leaves.
 */
import { StoreError } from '../base/errors.ts';
import type { System, Timer } from '../runtime/ports.ts';
import type { Purpose, SmallFiles } from './storage.ts';

const ballastName = 'ballast';
const backOffMinMs = 100;
const backOffMaxMs = 5000;

export interface FenceOptions {
  readonly ballastBytes: number;
  /** Closes the map, opens it and checks it; reads are possible when it returns. */
  reopen(purpose: Purpose): Promise<void>;
  /** How much room an opening for reads gives back. */
  remainsBytes(): Promise<number>;
  /** Called when writes are possible again. */
  onReady(): void;
}

export class Fence {
  readonly #files: SmallFiles;
  readonly #system: System;
  readonly #options: FenceOptions;
  #recovery: Promise<void> | undefined;
  #stopped = false;
  #pause: { readonly timer: Timer; end(): void } | undefined;

  constructor(files: SmallFiles, system: System, options: FenceOptions) {
    this.#files = files;
    this.#system = system;
    this.#options = options;
  }

  /** If the disk is too full for the ballast at the start, the node serves without one. */
  async makeFirstBallast(): Promise<void> {
    try {
      await this.#makeBallast();
    } catch (error) {
      const { message } = known(error);
      this.#system.log.warning('no ballast file: a full disk may need help by hand', { message });
    }
  }

  removeBallast(): Promise<void> {
    return this.#files.release(ballastName);
  }

  /** `error`: why no more writes are possible. */
  begin({ code }: StoreError): void {
    this.#recovery ??= this.#recover(code === 'full').finally(() => {
      this.#recovery = undefined;
    });
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    this.#pause?.timer.cancel();
    this.#pause?.end();
    await this.#recovery;
  }

  async #recover(isFull: boolean): Promise<void> {
    const { ballastBytes, reopen, onReady } = this.#options;
    let roomBytes = isFull ? ballastBytes : 0;
    await this.#untilDone('no writes are possible yet', async () => {
      const isFree = roomBytes === 0 || (await this.#isFree(roomBytes));
      try {
        if (!isFree) await reopen('reads');
        await reopen('writes');
      } catch (error) {
        if (known(error).code !== 'full') throw error;
        // What did not suffice is not tried again.
        roomBytes = Math.max(ballastBytes, 2 * roomBytes);
        await this.#untilDone('no reads are possible yet', async () => {
          await this.removeBallast();
          await reopen('reads');
        });
        throw error;
      }
    });
    if (!this.#stopped) onReady();
  }

  /**
   * Whether so many bytes are free beside the ballast. False: an opening for reads makes them free.
   * Throws `full` if neither is so.
   */
  async #isFree(bytes: number): Promise<boolean> {
    await this.#makeBallast();
    const freeBytes = await this.#files.freeBytes();
    if (freeBytes >= bytes) return true;
    if (freeBytes + (await this.#options.remainsBytes()) < bytes) throw new StoreError('full');
    return false;
  }

  #makeBallast(): Promise<void> {
    return this.#files.reserve(ballastName, this.#options.ballastBytes);
  }

  async #untilDone(complaint: string, step: () => Promise<void>): Promise<void> {
    for (let delayMs = backOffMinMs; !this.#stopped; ) {
      try {
        await step();
        return;
      } catch (error) {
        const { message } = known(error);
        this.#system.log.warning(complaint, { message, retryInMs: delayMs });
      }
      await this.#wait(delayMs);
      delayMs = Math.min(delayMs * 2, backOffMaxMs);
    }
  }

  #wait(delayMs: number): Promise<void> {
    return new Promise((end) => {
      if (this.#stopped) end();
      else this.#pause = { timer: this.#system.timers.after(delayMs, end), end };
    });
  }
}

function known(error: unknown): StoreError {
  if (error instanceof StoreError) return error;
  throw error;
}
