/**
 * A ring without regions takes the tombstones of packed elements out of the cleanup index. A linked ring
 * can reap them (rule: dissolved packs), so each of its nodes scans its rows once to put them back.
 */

import { Worker } from '../../base/runtime/worker.ts';
import { isTransientError } from '../../cluster/transport/transport.ts';
import { familyRange } from '../../storage/engine/keys.ts';
import { deletedRecordsCounter } from '../../storage/records/counters.ts';
import { isPinned } from '../../storage/records/expired-elements.ts';
import { parseRecordKey } from '../../storage/records/record-key.ts';
import { readRecordStatus } from '../../storage/records/stored-record.ts';
import { readRowPages } from '../../storage/replica/rows/row-pages.ts';
import type { ReaperDeps } from './reaper-deps.ts';

const checkPeriodMs = 5000;
const pageRows = 1000;

export class PinnedTombstones {
  readonly #deps: ReaperDeps;
  readonly #worker: Worker;
  #areReleased = false;

  constructor(deps: ReaperDeps) {
    this.#deps = deps;
    this.#worker = new Worker(deps.system, 'pinned-tombstones', () => this.#check());
  }

  start(): void {
    if (this.#deps.shared !== undefined) this.#worker.runEvery(checkPeriodMs);
  }

  stop(): Promise<void> {
    return this.#worker.stop();
  }

  async #check(): Promise<void> {
    if (this.#deps.shared?.isLinked !== true) this.#areReleased = false;
    else if (!this.#areReleased) {
      try {
        await this.#releaseAll();
        this.#areReleased = true;
      } catch (error) {
        if (!isTransientError(error)) throw error;
        this.#worker.reportFailure(error.message);
      }
    }
  }

  async #releaseAll(): Promise<void> {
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
