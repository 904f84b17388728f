/**
 * Recovers from a failed write batch. After a failure LevelDB may have lost track of its own log,
 * and writes that it acknowledges can vanish at the next start (400 of 1001 synced writes did after
 * a temporarily full disk). Reopening it loses nothing, but needs disk space.
 *
 *   I/O error   Storage is closed, reopened and verified.
 *   disk full   The same, once there is space; until then storage stays open for reads.
 *               The output of a failed compaction counts as free: reopening deletes it.
 *
 * If no space becomes available, the ballast file is released so that data can be deleted
 * (ballast.ts).
 */
import { StoreError } from '../../base/errors.ts';
import type { System, Timer } from '../../base/runtime/interfaces.ts';
import type { Ballast } from './ballast.ts';
import type { DataFiles, OpenMode } from './storage.ts';

const minBackOffMs = 100;
const maxBackOffMs = 5000;

export interface WriteFenceOptions {
  readonly ballast: Ballast;
  /** Closes, reopens and verifies storage. Reads work again once this resolves. */
  reopen(purpose: OpenMode): Promise<void>;
  /** Returns the disk space that reopening for reads would free. */
  orphanedBytes(): Promise<number>;
  /** Called when writes are possible again. */
  onReady(): void;
}

export class WriteFence {
  readonly #files: DataFiles;
  readonly #system: System;
  readonly #options: WriteFenceOptions;
  #recovery: Promise<void> | undefined;
  #stopped = false;
  #borrowedAtMs = Number.NEGATIVE_INFINITY;
  #pause: { readonly timer: Timer; end(): void } | undefined;

  constructor(files: DataFiles, system: System, options: WriteFenceOptions) {
    this.#files = files;
    this.#system = system;
    this.#options = options;
  }

  /** Creates the ballast file at startup. If the disk is too full, the node runs without one. */
  async createInitialBallast(): Promise<void> {
    try {
      await this.#options.ballast.create();
    } catch (error) {
      const { message } = expectStoreError(error);
      this.#system.log.warning(
        'could not create the ballast file; a full disk may need manual recovery',
        { message },
      );
    }
  }

  /** Starts recovering from the given write error, unless recovery is already running. */
  startRecovery({ code }: StoreError): void {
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
    let requiredBytes = isFull ? ballast.bytes : 0;
    await this.#retryWithBackoff('storage is not writable yet; retrying', async () => {
      const hasSpace = requiredBytes === 0 || (await this.#findSpace(requiredBytes));
      try {
        if (!hasSpace) await reopen('reads');
        await reopen('writes');
      } catch (error) {
        if (expectStoreError(error).code !== 'full') throw error;
        // That was not enough free space, so require more before the next attempt.
        requiredBytes = Math.max(ballast.bytes, 2 * requiredBytes);
        await this.#retryWithBackoff('storage is not readable yet; retrying', async () => {
          await ballast.remove();
          await reopen('reads');
        });
        throw error;
      }
    });
    if (!this.#stopped) onReady();
  }

  /**
   * Like `#hasFreeSpace`, but falls back to releasing the ballast. The fallback is rate-limited
   * because reopening stalls reads.
   */
  async #findSpace(bytes: number): Promise<boolean> {
    try {
      return await this.#hasFreeSpace(bytes);
    } catch (error) {
      const nowMs = this.#system.clock.monotonicMs();
      if (expectStoreError(error).code !== 'full' || nowMs < this.#borrowedAtMs + maxBackOffMs)
        throw error;
      if (!(await this.#options.ballast.shrink())) throw error;
      this.#borrowedAtMs = nowMs;
      return false;
    }
  }

  /**
   * Returns true if `bytes` are free with the ballast in place, or false if reopening for reads
   * would free them. Otherwise throws `full`.
   */
  async #hasFreeSpace(bytes: number): Promise<boolean> {
    await this.#options.ballast.restore();
    const freeBytes = await this.#files.freeBytes();
    if (freeBytes >= bytes) return true;
    if (freeBytes + (await this.#options.orphanedBytes()) < bytes) throw new StoreError('full');
    return false;
  }

  async #retryWithBackoff(warning: string, step: () => Promise<void>): Promise<void> {
    for (let delayMs = minBackOffMs; !this.#stopped;) {
      try {
        await step();
        return;
      } catch (error) {
        const { message } = expectStoreError(error);
        this.#system.log.warning(warning, { message, retryInMs: delayMs });
      }
      await this.#wait(delayMs);
      delayMs = Math.min(delayMs * 2, maxBackOffMs);
    }
  }

  #wait(delayMs: number): Promise<void> {
    return new Promise((end) => {
      if (this.#stopped) end();
      else this.#pause = { timer: this.#system.timers.after(delayMs, end), end };
    });
  }
}

function expectStoreError(error: unknown): StoreError {
  if (error instanceof StoreError) return error;
  throw error;
}
