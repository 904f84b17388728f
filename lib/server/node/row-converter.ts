/** Drives the conversion of small collections to inline rows (storage/engine/inline). */
import { StoreError } from '../../base/errors.ts';
import type { BackgroundThrottle } from '../../base/runtime/admission-controller.ts';
import type { System, Timer } from '../../base/runtime/interfaces.ts';
import type { Storage } from '../../storage/engine/storage.ts';
import type { Store } from '../../storage/engine/store.ts';

const pollMs = 1000;

interface RowConverterDeps {
  readonly system: System;
  readonly storage: Storage;
  readonly store: Store;
  readonly background: BackgroundThrottle;
}

export class RowConverter {
  readonly #deps: RowConverterDeps;
  #timer: Timer | undefined;
  #running: Promise<void> | undefined;

  constructor(deps: RowConverterDeps) {
    this.#deps = deps;
  }

  start(): void {
    const { storage, system } = this.#deps;
    if (storage.convertRows === undefined) return;
    this.#timer = system.timers.every(pollMs, () => {
      this.#running ??= this.#convert().finally(() => {
        this.#running = undefined;
      });
    });
  }

  async stop(): Promise<void> {
    this.#timer?.cancel();
    this.#timer = undefined;
    await this.#running;
  }

  async #convert(): Promise<void> {
    const { background, storage, system } = this.#deps;
    try {
      while (this.#mayConvert() && (await storage.convertRows?.())) await background.slice();
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      system.log.verbose('the conversion of rows was interrupted', { message: error.message });
    }
  }

  /** A running integrity scan would keep the replaced rows on the disk. */
  #mayConvert(): boolean {
    const { space, state } = this.#deps.store;
    if (this.#timer === undefined || state === 'checking' || state === 'fenced') return false;
    return !space.isNearlyFull;
  }
}
