/**
 * Stores on simulated disks that can be crashed and corrupted, for testing persisted node metadata.
 */
import type { System } from '../../../lib/base/runtime/interfaces.ts';
import { nodeMetadataKey } from '../../../lib/storage/engine/keys.ts';
import type { OpenResult } from '../../../lib/storage/engine/storage.ts';
import { Store } from '../../../lib/storage/engine/store.ts';
import { storeOptions } from '../../contract/store-contract.ts';
import { SimStorage } from '../../sim/sim-storage.ts';
import type { VirtualTime } from '../../sim/virtual-time.ts';
import { silentLog } from '../../support/logs.ts';

/**
 * Syncs on open so that recovered data is durable, as in a real node
 * (storage/engine/log/buffered-storage.ts).
 */
class SyncedStorage extends SimStorage {
  override async open(): Promise<OpenResult> {
    const notes = await super.open();
    await this.sync();
    return notes;
  }
}

export class Disk {
  readonly time: VirtualTime;
  readonly storage: SimStorage;
  /** Warnings logged across all restarts. */
  readonly log: string[] = [];
  /** The store of the current process. */
  store: Store;
  system: System;
  #generation = 0;

  constructor(time: VirtualTime, name = 'disk') {
    this.time = time;
    this.storage = new SyncedStorage(time.timers(), time.stream(name));
    this.system = this.#newSystem();
    this.store = new Store(this.storage, this.system, storeOptions);
  }

  async open(): Promise<void> {
    this.system = this.#newSystem();
    this.store = new Store(this.storage, this.system, storeOptions);
    await this.time.run(this.store.open());
  }

  async restart(kind: 'process' | 'power' = 'power'): Promise<void> {
    this.crash(kind);
    await this.open();
  }

  crash(kind: 'process' | 'power'): void {
    this.#generation += 1;
    this.storage.crash(kind);
  }

  corrupt(name: string): void {
    this.storage.flipBit((key) => key.equals(nodeMetadataKey(name)));
  }

  drop(name: string): void {
    this.storage.drop((key) => key.equals(nodeMetadataKey(name)));
  }

  has(name: string): boolean {
    return this.storage.rows.has(nodeMetadataKey(name).toString('latin1'));
  }

  #newSystem(): System {
    const generation = this.#generation;
    const warning = (message: string, fields: object = {}): void => {
      this.log.push(`${message} ${JSON.stringify(fields)}`);
    };
    const system = this.time.system(() => generation === this.#generation);
    return { ...system, log: { ...silentLog, warning } };
  }
}
