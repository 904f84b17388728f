/**
 * Finds the tombstones of elements that the reaper cannot reach, on every node of a ring that has been
 * linked. There are two kinds:
 *
 * - Before the link, the tombstones of packed elements were taken out of the cleanup index. They can now be
 *   reaped (rule: dissolved packs), so one scan of all rows puts them back.
 * - A tombstone may arrive late, when its key already supersedes it. The other owners have then dropped
 *   their copies and would never confirm it, so it is dropped here too.
 */

import { ownedCopy } from '../../base/bytes.ts';
import { Worker } from '../../base/runtime/worker.ts';
import { isTransientError } from '../../cluster/transport/transport.ts';
import { familyRange, parseCleanupIndexKey } from '../../storage/engine/keys.ts';
import { deletedRecordsCounter } from '../../storage/records/counters.ts';
import { isPinned } from '../../storage/records/expired-elements.ts';
import { supersedesElement } from '../../storage/records/meta-row.ts';
import {
  parentRecordKey,
  parseRecordKey,
  type RecordKey,
} from '../../storage/records/record-key.ts';
import { readRecordStatus } from '../../storage/records/stored-record.ts';
import { CleanupIndexReader } from '../../storage/replica/cleanup-index-reader.ts';
import { readRowPages } from '../../storage/replica/rows/row-pages.ts';
import type { ReaperDeps } from './reaper-deps.ts';

const checkPeriodMs = 5000;
const pageRows = 1000;
/**
 * The age, in grace periods, at which a tombstone counts as overdue. The reaper normally purges a
 * tombstone shortly after one grace period.
 */
const overdueGraces = 1.5;
/** The interval, in grace periods, between checks of an overdue tombstone that still exists. */
const rescanGraces = 2;

export class StrandedTombstones {
  readonly #deps: ReaperDeps;
  readonly #worker: Worker;
  readonly #overdue: CleanupIndexReader;
  #arePinnedReleased = false;

  constructor(deps: ReaperDeps) {
    this.#deps = deps;
    this.#worker = new Worker(deps.system, 'stranded-tombstones', () => this.#check());
    this.#overdue = new CleanupIndexReader(deps.store, 'deleted', rescanGraces * deps.graceMs);
  }

  start(): void {
    if (this.#deps.shared !== undefined) this.#worker.runEvery(checkPeriodMs);
  }

  stop(): Promise<void> {
    return this.#worker.stop();
  }

  async #check(): Promise<void> {
    const { graceMs, shared, store, system } = this.#deps;
    if (shared?.hasBeenLinked !== true) return;
    try {
      if (!this.#arePinnedReleased) await this.#releasePinned();
      this.#arePinnedReleased = true;
      // While reaping is blocked, all tombstones become overdue.
      if (shared.isBlocked || store.counter(deletedRecordsCounter) === 0) return;
      const untilMs = system.clock.wallMs() - overdueGraces * graceMs;
      await this.#overdue.forEachDue(untilMs, (indexKeys) => this.#dropSuperseded(indexKeys));
    } catch (error) {
      if (!isTransientError(error)) throw error;
      this.#worker.reportFailure(error.message);
    }
  }

  /**
   * Queues a cleanup of each collection whose version vector covers one of these tombstones. Returns
   * false if the worker has stopped.
   */
  async #dropSuperseded(indexKeys: readonly Buffer[]): Promise<boolean> {
    const { background, replica } = this.#deps;
    const read = <T>(recordKey: RecordKey, inspect: (row: Buffer) => T) =>
      replica.rows.read(recordKey, (row) => row && inspect(row), 'read-ignoring-corrupt');
    const check = async (element: RecordKey): Promise<void> => {
      const meta = parentRecordKey(element);
      const row = await read(element, ownedCopy);
      if (row !== undefined && (await read(meta, (metaRow) => supersedesElement(metaRow, row))))
        replica.elements.markCleared(meta);
    };
    await background.slice();
    const recordKeys = indexKeys.map((key) => parseRecordKey(parseCleanupIndexKey(key).dataKey));
    await Promise.all(recordKeys.filter(({ isElement }) => isElement).map(check));
    return !this.#worker.isStopped;
  }

  async #releasePinned(): Promise<void> {
    const { background, replica, store } = this.#deps;
    for await (const { rows } of readRowPages(store, familyRange('data'), pageRows)) {
      if (this.#worker.isStopped || store.counter(deletedRecordsCounter) === 0) return;
      const pinned = rows.filter(
        ({ key, value }) => store.verify(key, value) && isPinned(readRecordStatus(value)),
      );
      await Promise.all(
        pinned.map(({ key }) =>
          replica.maintenance.maintain(parseRecordKey(key), (stored) =>
            stored !== undefined && isPinned(stored) ? 'refresh' : 'keep',
          ),
        ),
      );
      await background.slice();
    }
  }
}
