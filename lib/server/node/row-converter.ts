/** Drives the conversion of small collections to inline rows (storage/engine/inline). */

import { StoreError } from '../../base/errors.ts';
import type { BackgroundThrottle } from '../../base/runtime/admission-controller.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import { Worker } from '../../base/runtime/worker.ts';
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
  readonly #worker: Worker;
  readonly #deps: RowConverterDeps;

  constructor(deps: RowConverterDeps) {
    this.#deps = deps;
    this.#worker = new Worker(deps.system, 'inline-conversion', () => this.#convert());
  }

  start(): void {
    if (this.#deps.storage.convertRows !== undefined) this.#worker.runEvery(pollMs);
  }

  stop(): Promise<void> {
    return this.#worker.stop();
  }

  async #convert(): Promise<void> {
    const { background, storage, system } = this.#deps;
    try {
      while (this.#mayConvert() && (await storage.convertRows?.())) await background.slice();
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      this.#worker.reportFailure(error.message);
      system.log.verbose('the conversion of rows was interrupted', { message: error.message });
    }
  }

  /** A running integrity scan would keep the replaced rows on the disk. */
  #mayConvert(): boolean {
    const { space, state } = this.#deps.store;
    if (this.#worker.isStopped || state === 'checking' || state === 'fenced') return false;
    return !space.isNearlyFull;
  }
}
