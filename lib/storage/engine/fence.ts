/**
 * Recovers from a failed batch. LevelDB may have lost track of its own log then: what it
 * acknowledges from there on can vanish at the next start (400 of 1001 synced writes did, after a
 * disk was full for a while). Closing and opening it again loses nothing, but needs room.
 *
 *   the disk failed    the map is closed, opened and checked
 *   the disk is full   the same, once there is room. Until then the map stays open for reads.
 *                      What a failed compaction holds counts as room: an opening gives it back
 *
 * If no space appears, the ballast is lent out so that data can be deleted (ballast.ts).
 */
import { StoreError } from '../../base/errors.ts';
import type { System, Timer } from '../../base/runtime/ports.ts';
import type { Ballast } from './ballast.ts';
import type { Purpose, SmallFiles } from './storage.ts';

const backOffMinMs = 100;
const backOffMaxMs = 5000;

export interface FenceOptions {
  readonly ballast: Ballast;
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
  #borrowedAtMs = Number.NEGATIVE_INFINITY;
  #pause: { readonly timer: Timer; end(): void } | undefined;

  constructor(files: SmallFiles, system: System, options: FenceOptions) {
    this.#files = files;
    this.#system = system;
    this.#options = options;
  }

  /** If the disk is too full for the ballast at the start, the node serves without one. */
  async makeFirstBallast(): Promise<void> {
    try {
      await this.#options.ballast.create();
    } catch (error) {
      const { message } = known(error);
      this.#system.log.warning('no ballast file: a full disk may need help by hand', { message });
    }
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
    const { ballast, reopen, onReady } = this.#options;
    let roomBytes = isFull ? ballast.bytes : 0;
    await this.#untilDone('no writes are possible yet', async () => {
      const isFree = roomBytes === 0 || (await this.#findSpace(roomBytes));
      try {
        if (!isFree) await reopen('reads');
        await reopen('writes');
      } catch (error) {
        if (known(error).code !== 'full') throw error;
        // What did not suffice is not tried again.
        roomBytes = Math.max(ballast.bytes, 2 * roomBytes);
        await this.#untilDone('no reads are possible yet', async () => {
          await ballast.remove();
          await reopen('reads');
        });
        throw error;
      }
    });
    if (!this.#stopped) onReady();
  }

  /** Like `#isFree`, but falls back on the ballast; at intervals, as reopening stalls reads. */
  async #findSpace(bytes: number): Promise<boolean> {
    try {
      return await this.#isFree(bytes);
    } catch (error) {
      const nowMs = this.#system.clock.monotonicMs();
      if (known(error).code !== 'full' || nowMs < this.#borrowedAtMs + backOffMaxMs) throw error;
      if (!(await this.#options.ballast.lend())) throw error;
      this.#borrowedAtMs = nowMs;
      return false;
    }
  }

  /**
   * Whether so many bytes are free beside the ballast. False: an opening for reads makes them free.
   * Throws `full` if neither is so.
   */
  async #isFree(bytes: number): Promise<boolean> {
    await this.#options.ballast.restore();
    const freeBytes = await this.#files.freeBytes();
    if (freeBytes >= bytes) return true;
    if (freeBytes + (await this.#options.remainsBytes()) < bytes) throw new StoreError('full');
    return false;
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
