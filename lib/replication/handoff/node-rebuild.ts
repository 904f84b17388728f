/**
 * Rebuilds a node whose disk was rolled back, for example by a restored backup or a truncated log.
 * Peers detect the rollback (cluster/membership/disk-rollback-detector.ts). Such a disk is missing writes, and
 * may also hold delivered hints and deleted values whose tombstones have been purged. A merge
 * cannot distinguish those from writes that the other owners missed, so the node wipes its data and
 * bootstraps like a new owner (partition-bootstrap.ts).
 *
 * The wipe starts only when enough other owners of every partition are reachable. It does not start
 * if the process that made the missing writes is still running on a copy of the directory. Until
 * the node is rebuilt, it accepts replicated writes but does not serve reads or coordinate. Until
 * it is wiped, it sends no records or hints, because a restarted member would accept them. For the
 * same reason, every node withholds them after startup until its peers have had time to reject its
 * disk (data-movement.ts).
 *
 * Peers detect a rollback by the disk's last batch number. Restarts and the wipe itself increase
 * that number, so a crash during the wipe could make the disk look current. The original number is
 * therefore persisted until the wipe completes, and the next process reports it again.
 */
import { readU48, writeU48 } from '../../base/bytes.ts';
import { StoreError } from '../../base/errors.ts';
import { type MaybePromise, noop } from '../../base/maybe-promise.ts';
import type { AdmissionController } from '../../base/runtime/admission-controller.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import { sleepFor } from '../../base/runtime/interfaces.ts';
import {
  corruptRow,
  readMetadataRow,
  removeMetadataRow,
} from '../../cluster/membership/mirrored-rows.ts';
import { familyRange, nodeMetadataKey } from '../../storage/engine/keys.ts';
import { encodeNodeMetadata } from '../../storage/engine/node-metadata.ts';
import type { Store } from '../../storage/engine/store.ts';
import { parseRecordKey } from '../../storage/records/record-key.ts';
import type { HintStore } from '../../storage/replica/hint-store.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import { readPage } from '../../storage/replica/rows/row-pages.ts';

interface NodeRebuildDeps {
  readonly background: AdmissionController;
  readonly hints: HintStore;
  readonly replica: Replica;
  readonly store: Store;
  readonly system: System;
}

export interface NodeRebuildOptions {
  /** True if enough other owners are reachable to rebuild every partition of this node. */
  hasSources(): boolean;
  /** True if another process is running with this node's identity. */
  hasDuplicateProcess(): boolean;
  /** Records that this node's data has been wiped. Resolves once that is on disk. */
  markWiped(): MaybePromise<void>;
}

export const diskUnverifiedMessage =
  'BUSY this node has not yet verified that its disk is up to date';

const pollMs = 500;
/** Time allowed for detecting another process with the same identity. */
const duplicateDetectionMs = 2000;
const warningIntervalMs = 30_000;
const rowsPerSlice = 500;
const wipeMarkerName = 'old-disk';

/**
 * Returns the startup batch number to report to peers. During an unfinished wipe, this is the
 * number saved before it.
 */
export async function readStartupBatchNumber(store: Store): Promise<number> {
  const saved = await readMetadataRow(store, nodeMetadataKey(wipeMarkerName), (bytes) =>
    readU48(bytes, 0),
  );
  if (saved === undefined) return store.openedBatch;
  return saved === corruptRow ? 0 : Math.min(saved, store.openedBatch);
}

/** True if a previous process scheduled a wipe of this disk and did not finish it. */
export async function hasUnfinishedWipe(store: Store): Promise<boolean> {
  return (await readMetadataRow(store, nodeMetadataKey(wipeMarkerName), () => true)) !== undefined;
}

export class NodeRebuild {
  readonly #deps: NodeRebuildDeps;
  readonly #options: NodeRebuildOptions;
  #running: Promise<void> | undefined;
  #stopped = false;

  constructor(deps: NodeRebuildDeps, options: NodeRebuildOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  /** True if this node's data is being wiped or is about to be. It must not be read or written. */
  get isWiping(): boolean {
    return this.#running !== undefined;
  }

  begin(): void {
    if (this.#running !== undefined || this.#stopped) return;
    const { store } = this.#deps;
    store.reportProblem(
      'the disk is missing previously synced writes; this node will be rebuilt from its peers',
    );
    this.#running = this.#run().finally(() => {
      this.#running = undefined;
    });
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    await this.#running;
  }

  async #run(): Promise<void> {
    const { store, system } = this.#deps;
    const { log, timers } = system;
    this.#saveStartupBatch().catch(noop);
    for (let leftMs = duplicateDetectionMs; leftMs > 0 && !this.#stopped; leftMs -= pollMs) {
      await sleepFor(timers, pollMs);
    }
    if (this.#options.hasDuplicateProcess() || !(await this.#waitForSources())) return;
    try {
      await this.#saveStartupBatch();
      const records = await this.#wipe();
      if (this.#stopped) return;
      await this.#options.markWiped();
      await store.write([removeMetadataRow(wipeMarkerName)]);
      log.notice('deleted all local records; rebuilding from the other owners', { records });
    } catch (error) {
      // Peers will report the stale disk again on the next ping, which restarts the wipe.
      if (!(error instanceof StoreError)) throw error;
      log.warning('failed to delete the local data for a rebuild', { message: error.message });
    }
  }

  /** Persists the startup batch number. Must precede any other write or deletion. */
  async #saveStartupBatch(): Promise<void> {
    const { store, system } = this.#deps;
    const bytes = Buffer.alloc(6);
    writeU48(bytes, await readStartupBatchNumber(store), 0);
    await store.write([encodeNodeMetadata(wipeMarkerName, bytes, system.hashes.crc32)]);
  }

  async #waitForSources(): Promise<boolean> {
    const { system } = this.#deps;
    let loggedAtMs = system.clock.monotonicMs();
    while (!this.#stopped && !this.#options.hasSources()) {
      await sleepFor(system.timers, pollMs);
      if (system.clock.monotonicMs() - loggedAtMs < warningIntervalMs) continue;
      loggedAtMs = system.clock.monotonicMs();
      system.log.warning('the rebuild is waiting for enough other owners to become reachable');
    }
    return !this.#stopped;
  }

  /** Deletes all hints and records. Returns the number of records deleted. */
  async #wipe(): Promise<number> {
    const { store, replica, hints, background } = this.#deps;
    for (const target of await hints.targets()) await hints.removeAll(target);
    let removed = 0;
    while (!this.#stopped) {
      await background.slice();
      const range = { ...familyRange('data'), keysOnly: true };
      const { rows } = await readPage(store, range, rowsPerSlice);
      if (rows.length === 0) return removed;
      removed += rows.length;
      await Promise.all(rows.map(({ key }) => replica.maintenance.remove(parseRecordKey(key))));
    }
    return removed;
  }
}
