/**
 * Refills a node whose disk has gone back, as the others remember (cluster/membership/disk-memory.ts): a
 * restored backup, or a log that lost its end. Such a disk lacks writes, and may also hold too
 * much: values that were deleted and forgotten since, and hints that were delivered. Merging cannot
 * tell these from writes that the others missed. So the node deletes everything and fills itself
 * like a new owner (filling.ts).
 *
 * It begins only when enough other owners of all its partitions can be reached, and not if the
 * process that has written what this disk lacks still lives, on a copy of the directory. Until it
 * is filled it accepts copies of writes, but neither answers reads nor coordinates. Until it is
 * empty it sends no records and no hints: a member that has restarted would take them. Nor does any
 * node after its start, until the members have had the time to refuse its disk (movement.ts).
 *
 * The others know the disk by the number of its last batch. That grows with every start, and with
 * what is deleted here: a process that is killed meanwhile would leave a disk that looks as new as
 * theirs. So the number is kept until all is deleted, and the next process says it again.
 */
import { readU48, writeU48 } from '../../base/bytes.ts';
import { StoreError } from '../../base/errors.ts';
import { type Later, nothing } from '../../base/later.ts';
import type { AdmissionController } from '../../base/runtime/admission-controller.ts';
import type { System } from '../../base/runtime/ports.ts';
import { pause } from '../../base/runtime/ports.ts';
import { damaged, readRow, removeRow } from '../../cluster/membership/kept-rows.ts';
import { familyRange, metaKey } from '../../storage/engine/keys.ts';
import { sealMeta } from '../../storage/engine/meta.ts';
import type { Store } from '../../storage/engine/store.ts';
import { placeOfStorageKey } from '../../storage/records/place.ts';
import type { HintStore } from '../../storage/replica/hint-store.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import { readPage } from '../../storage/replica/rows/row-pages.ts';

interface RefillParts {
  readonly background: AdmissionController;
  readonly hints: HintStore;
  readonly replica: Replica;
  readonly store: Store;
  readonly system: System;
}

export interface RefillOptions {
  /** Whether enough other owners can be reached to fill every partition of this node. */
  hasSources(): boolean;
  /** Whether another process runs as this node. */
  hasTwin(): boolean;
  /** Notes that this node holds no data any more; settles once that is on the disk. */
  emptied(): Later<void>;
}

export const mayBeOldDisk = 'BUSY this node does not know yet whether its disk is up to date';

const lookMs = 500;
/** A twin has been heard by then. */
const twinMs = 2000;
const waitingLoggedMs = 30_000;
const rowsAtOnce = 500;
const openedName = 'old-disk';

/** With which batch this node has found its disk, as the others are told. */
export async function openedBatch(store: Store): Promise<number> {
  const kept = await readRow(store, metaKey(openedName), (bytes) => readU48(bytes, 0));
  if (kept === undefined) return store.openedBatch;
  return kept === damaged ? 0 : Math.min(kept, store.openedBatch);
}

/** Whether an earlier process was to empty this disk, and has not. */
export async function isOldDisk(store: Store): Promise<boolean> {
  return (await readRow(store, metaKey(openedName), () => true)) !== undefined;
}

export class Refill {
  readonly #parts: RefillParts;
  readonly #options: RefillOptions;
  #running: Promise<void> | undefined;
  #stopped = false;

  constructor(parts: RefillParts, options: RefillOptions) {
    this.#parts = parts;
    this.#options = options;
  }

  /**
   * Whether the data of this node is being deleted, or is about to be: it must be neither changed
   * nor read.
   */
  get isEmptying(): boolean {
    return this.#running !== undefined;
  }

  begin(): void {
    if (this.#running !== undefined || this.#stopped) return;
    const { store } = this.#parts;
    store.complain('the disk lacks batches that it had synced: this node fills itself anew');
    this.#running = this.#run().finally(() => {
      this.#running = undefined;
    });
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    await this.#running;
  }

  async #run(): Promise<void> {
    const { store, system } = this.#parts;
    const { log, timers } = system;
    this.#keepOpened().catch(nothing);
    for (let leftMs = twinMs; leftMs > 0 && !this.#stopped; leftMs -= lookMs) {
      await pause(timers, lookMs);
    }
    if (this.#options.hasTwin() || !(await this.#sourcesAreThere())) return;
    try {
      await this.#keepOpened();
      const records = await this.#empty();
      if (this.#stopped) return;
      await this.#options.emptied();
      await store.write([removeRow(openedName)]);
      log.notice('gave up all records, and takes them over from the other owners', { records });
    } catch (error) {
      // The members will report the disk again with the next ping.
      if (!(error instanceof StoreError)) throw error;
      log.warning('the disk could not be emptied', { message: error.message });
    }
  }

  /** Before anything else is written, and before anything is deleted. */
  async #keepOpened(): Promise<void> {
    const { store, system } = this.#parts;
    const bytes = Buffer.alloc(6);
    writeU48(bytes, await openedBatch(store), 0);
    await store.write([sealMeta(openedName, bytes, system.hashes.crc32)]);
  }

  async #sourcesAreThere(): Promise<boolean> {
    const { system } = this.#parts;
    let loggedAtMs = system.clock.monotonicMs();
    while (!this.#stopped && !this.#options.hasSources()) {
      await pause(system.timers, lookMs);
      if (system.clock.monotonicMs() - loggedAtMs < waitingLoggedMs) continue;
      loggedAtMs = system.clock.monotonicMs();
      system.log.warning('waits for other owners to fill itself anew');
    }
    return !this.#stopped;
  }

  /** Deletes all records; returns how many there were. */
  async #empty(): Promise<number> {
    const { store, replica, hints, background } = this.#parts;
    for (const target of await hints.targets()) await hints.removeAll(target);
    let removed = 0;
    while (!this.#stopped) {
      await background.slice();
      const range = { ...familyRange('data'), keysOnly: true };
      const { rows } = await readPage(store, range, rowsAtOnce);
      if (rows.length === 0) return removed;
      removed += rows.length;
      await Promise.all(rows.map(({ key }) => replica.upkeep.remove(placeOfStorageKey(key))));
    }
    return removed;
  }
}
