/** Edits to a key are batched into one write, which keeps only the last SETRANGE at each offset. */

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
