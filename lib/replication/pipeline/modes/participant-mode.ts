/**
 * The mode of operations that another node's cross-group transaction runs here. That node's lease
 * holds the locks, and only that node may commit, so the rows are returned instead of stored.
 */

import { assert } from '../../../base/assert.ts';
import type { StagedRow } from '../../../storage/replica/record-store.ts';
import type { TransactionAttempt } from '../../transactions/transaction-attempt.ts';
import type { Execution } from '../execute/execution.ts';
import type { LoadedRecords } from '../load/loaded-records.ts';
import { ParticipantRequest } from '../participant/participant-request.ts';
import type { ModeName, WriteRequest } from '../requests/write-request.ts';
import { DirectMode } from './direct-mode.ts';

export class ParticipantMode extends DirectMode {
  protected override readonly name: ModeName = 'participant';

  override lock(request: WriteRequest): void {
    asParticipant(request).schedule(request);
  }

  protected override canFence(): boolean {
    return false;
  }

  /** The lease keeps the key current, so the next batch need not compare it with a quorum again. */
  onSliceEnded(records: LoadedRecords, request: WriteRequest): void {
    request.isCurrent = !records.isSpeculative && records.areLocal(request);
  }

  /** The commit that follows has no rows. It waits until the records that were read are replicated. */
  override stageRows(
    records: LoadedRecords,
    execution: Execution,
    txn: TransactionAttempt,
  ): readonly StagedRow[] {
    const { request, value } = execution;
    const rows = super.stageRows(records, execution, txn);
    // The resolution of provisional metadata is this node's own write.
    if (!(request instanceof ParticipantRequest)) return rows;
    request.isCurrent = records.areLocal(request);
    request.withhold(txn, value, rows);
    return [];
  }
}

function asParticipant(request: WriteRequest): ParticipantRequest {
  assert(request instanceof ParticipantRequest, 'only a participant may use this mode');
  return request;
}
