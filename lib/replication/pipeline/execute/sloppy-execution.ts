/** The steps of the execute stage that concern sloppy writes (rule: provisional metadata). */

import { RedisError } from '../../../base/errors.ts';
import { noop } from '../../../base/maybe-promise.ts';
import { siblingKind } from '../../../model/causal/record.ts';
import { haveSameWinner } from '../../../model/causal/visibility.ts';
import {
  markProvisional,
  mayShowRemovedElements,
  resolveProvisional,
} from '../../../storage/records/provisional-metadata.ts';
import { type KeyLocator, topLevelKeyId } from '../../../storage/records/record-key.ts';
import type { StagedRecord } from '../../../storage/replica/staged-record.ts';
import type { OperationCounts } from '../../operations/operation-counts.ts';
import type { TransactionAttempt } from '../../transactions/transaction-attempt.ts';
import type { TransactionView } from '../../transactions/transaction-view.ts';
import type { LoadedRecords } from '../load/loaded-records.ts';
import { TransactionRequest } from '../requests/transaction-request.ts';
import type { WriteRequest } from '../requests/write-request.ts';

/** Marks the collections that a sloppy transaction has written. Throws if it must be refused. */
export function completeSloppyRun(view: TransactionView, isFallback: boolean): void {
  if (isFallback && view.needsOwner)
    throw new RedisError('CLUSTERDOWN no owner of the key is reachable; nothing was written');
  const written = new Set(
    view.changed.filter(addsData).map(({ recordKey }) => topLevelKeyId(recordKey)),
  );
  for (const staged of view.stagedRecords) {
    const marked =
      written.has(staged.recordKey.id) && markProvisional(staged, staged.stored.record, isFallback);
    if (marked) view.change(staged, marked);
  }
}

export function isSloppyRead({ isSloppy, policy }: WriteRequest): boolean {
  return isSloppy && policy.sloppy === 'read';
}

/** Discards the upkeep that a read has done, which needs a quorum. Throws if it must be refused. */
export function completeSloppyRead(view: TransactionView): void {
  view.revert(0);
  if (view.stagedRecords.some((staged) => staged.isProvisional && mayShowRemovedElements(staged)))
    throw new RedisError(
      'CLUSTERDOWN the key has expired or was replaced during the outage; reading it needs a quorum',
    );
}

/** True if the change writes an element or the key's metadata. Element removals need no mark. */
function addsData({ record, recordKey, stored }: StagedRecord): boolean {
  if (!recordKey.isElement) return !haveSameWinner(record, stored.record);
  return record.siblings.some(({ kind }) => kind === siblingKind.value);
}

/** True if the batch has read a quorum, and must resolve provisional metadata before it runs. */
export function needsResolution({ batch, opened }: LoadedRecords): boolean {
  return opened.some(isProvisional) && batch.requests.some(resolvesMetadata);
}

/** Creates the transaction that resolves the batch's keys. It runs under the batch's locks. */
export function createResolution(
  locator: KeyLocator,
  counts: OperationCounts,
  { batch, opened }: LoadedRecords,
): WriteRequest {
  const resolve = (txn: TransactionAttempt): void => {
    const { view } = txn;
    for (const { recordKey } of opened.filter(isProvisional)) {
      const staged = view.openRecord(recordKey);
      const { record, hasWrongType } = resolveProvisional(staged);
      view.change(staged, record);
      if (hasWrongType) txn.onCommit(() => counts.countWrongType());
    }
  };
  const replyWithError = (): void => {
    for (const request of batch.requests) request.resolvesMetadata = false;
  };
  const resolution = new TransactionRequest(locator, { keys: [], w: batch.first.w }, resolve);
  resolution.enter({ reply: noop, replyWithError });
  resolution.arrivedAtMs = batch.beganAtMs;
  return resolution;
}

function isProvisional(staged: StagedRecord): boolean {
  return staged.isProvisional;
}

function resolvesMetadata(request: WriteRequest): boolean {
  return request.access === 'modify' && !request.isSloppy && request.resolvesMetadata;
}
