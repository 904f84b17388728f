/** Recognizes writes that never reach a disk, because a later one in their batch replaces them. */

import type { OperationHistory } from './checker-context.ts';
import type { WriteLedger } from './ledger.ts';
import { setRangeOffsets } from './requests.ts';

/** True if the operation is a SETRANGE and a concurrent SETRANGE at the same offset was stored. */
export function isOverwrittenInBatch(
  ledger: WriteLedger,
  history: OperationHistory,
  id: number,
  key: string,
): boolean {
  const sameOffset = history.changesOf(key).filter(({ operation }) => {
    return operation.kind === 'setrange' && operation.id % setRangeOffsets === id % setRangeOffsets;
  });
  const own = sameOffset.find(({ operation }) => operation.id === id);
  if (own === undefined) return false;
  return sameOffset.some(({ operation, startedAtMs, endedAtMs }) => {
    const isConcurrent = endedAtMs >= own.startedAtMs && startedAtMs <= own.endedAtMs;
    return isConcurrent && ledger.historyOf(key).writesOf(operation.id).length > 0;
  });
}

/** An ordered batch stores only the last row of a key. True if a concurrent request has replaced it. */
export function isReplacedInProposal(
  ledger: WriteLedger,
  history: OperationHistory,
  id: number,
  key: string,
): boolean {
  const changes = history.changesOf(key);
  const own = changes.find(({ operation }) => operation.id === id);
  if (own === undefined) return false;
  return changes.some(({ operation, startedAtMs, endedAtMs }) => {
    const isConcurrent =
      operation.id !== id && endedAtMs >= own.startedAtMs && startedAtMs <= own.endedAtMs;
    if (!isConcurrent || ['append', 'setrange'].includes(operation.kind)) return false;
    return operation.kind === 'del' || ledger.historyOf(key).writesOf(operation.id).length > 0;
  });
}
