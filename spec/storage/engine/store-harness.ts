/** Test harness that runs successive store processes on one simulated disk. */

import {
  BufferedStorage,
  type BufferedStorageOptions,
} from '../../../lib/storage/engine/log/buffered-storage.ts';
import type { OpenReport } from '../../../lib/storage/engine/startup-open.ts';
import { Store, type StoreOptions } from '../../../lib/storage/engine/store.ts';
import {
  rowText,
  storeOptions,
  TestStoreWriter,
  testDataKey,
} from '../../contract/store-contract.ts';
import { SimStorage } from '../../sim/sim-storage.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';

export interface StoreHarnessOptions extends Partial<StoreOptions> {
  /**
   * If set, puts a commit log in front of the disk. Otherwise the store writes to the disk
   * directly.
   */
  readonly buffered?: BufferedStorageOptions | undefined;
}

export class StoreHarness {
  readonly time: VirtualTime;
  readonly disk: SimStorage;
  readonly #options: StoreHarnessOptions;
  #generation = 0;
  store: Store;
  writer: TestStoreWriter;

  constructor(seed: number, options: StoreHarnessOptions = {}) {
    this.time = new VirtualTime(seed);
    this.disk = new SimStorage(this.time.timers(), this.time.random);
    this.#options = options;
    [this.store, this.writer] = this.#createProcess();
  }

  run<T>(work: PromiseLike<T> | T): Promise<T> {
    return this.time.run(work);
  }

  /** Simulates a process start and returns the recovery report. */
  async start(): Promise<OpenReport> {
    const rows = this.writer.rows;
    [this.store, this.writer] = this.#createProcess(rows);
    return this.run(this.store.open());
  }

  crash(kind: 'process' | 'power'): void {
    this.#generation += 1;
    this.disk.crash(kind);
  }

  async isIntact(): Promise<boolean> {
    return (await this.run(this.store.verified)).intact;
  }

  async read(name: string): Promise<string | undefined> {
    return rowText(await this.run(this.store.get(testDataKey(name))));
  }

  #createProcess(rows?: ReadonlyMap<string, Buffer>): [Store, TestStoreWriter] {
    const generation = this.#generation;
    const system = this.time.system(() => generation === this.#generation);
    const { buffered } = this.#options;
    const storage =
      buffered === undefined ? this.disk : new BufferedStorage(this.disk, system, buffered);
    const store = new Store(storage, system, { ...storeOptions, ...this.#options });
    return [store, new TestStoreWriter(store, system, rows)];
  }
}
