/** The load stage on a single node, which reads only its own disk. */

import type { StoreError } from '../../../base/errors.ts';
import type { Timestamp } from '../../../model/causal/hybrid-clock.ts';
import type { RecordKey } from '../../../storage/records/record-key.ts';
import type { RowStore } from '../../../storage/replica/rows/row-store.ts';
import type { OpenStagedRecord, StagedRecord } from '../../../storage/replica/staged-record.ts';
import type { LockTable } from '../../locks/lock-table.ts';
import { keyLockId } from '../../locks/lock-table.ts';
import type { Batch } from '../requests/batch.ts';
import { KeyRequest } from '../requests/key-request.ts';
import type { WriteRequest } from '../requests/write-request.ts';
import type { BatchLoadDeps, LoadListener } from './batch-load.ts';
import { BatchLoad } from './batch-load.ts';
import type { RecordOrigin } from './loaded-records.ts';
import { LoadedRecords } from './loaded-records.ts';

export interface SingleNodeLoadDeps extends BatchLoadDeps {
  readonly locks: LockTable;
}

export class SingleNodeLoad extends BatchLoad {
  readonly #deps: SingleNodeLoadDeps;

  constructor(deps: SingleNodeLoadDeps, batch: Batch, listener: LoadListener) {
    super(deps, batch, listener);
    this.#deps = deps;
  }

  protected prepare(): void {
    this.loadLocal();
  }

  protected createRecords(nowMs: number, open: OpenStagedRecord | undefined): LoadedRecords {
    return new SingleNodeRecords(this.#deps, this, nowMs, open);
  }

  protected accept(): boolean {
    return true;
  }

  /** No other node can repair the row, so only SET and DEL get past it. */
  protected recover(request: WriteRequest, error: StoreError): void {
    const replaces =
      request instanceof KeyRequest &&
      (request.access === 'overwrite' || (request.access === 'modify' && request.isDelete));
    if (!replaces || !this.replaceCorruptRows()) this.giveUp(error);
  }
}

class SingleNodeRecords extends LoadedRecords {
  readonly #locks: LockTable;
  readonly #rows: RowStore;

  constructor(
    deps: SingleNodeLoadDeps,
    origin: RecordOrigin,
    nowMs: number,
    open: OpenStagedRecord | undefined,
  ) {
    super(deps, origin, nowMs, open);
    this.#locks = deps.locks;
    this.#rows = deps.replica.rows;
  }

  /** The key has no writer to wait for, and no uncommitted delete that could still fail. */
  isCertainlyAbsent(recordKey: RecordKey): boolean {
    return this.#isFree(recordKey) && this.#rows.isAbsent(recordKey);
  }

  /** A transaction may use any key that no other request has locked. */
  protected override openUndeclared(
    recordKey: RecordKey,
    flushedBy: Timestamp | undefined,
  ): StagedRecord | undefined {
    return this.#isFree(recordKey) ? this.openLocal(recordKey, flushedBy) : undefined;
  }

  #isFree({ hash32 }: RecordKey): boolean {
    const holder: object | undefined = this.#locks.holderOf(keyLockId(hash32));
    return holder === undefined || holder === this.batch.owner;
  }
}
