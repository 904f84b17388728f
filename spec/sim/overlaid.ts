/** Edits to a key are batched into one write, which keeps only the last SETRANGE at each offset. */
import type { Ledger } from './ledger.ts';
import { rangePlaces } from './requests.ts';
import type { History } from './running.ts';

/** True if the operation is a SETRANGE and a concurrent SETRANGE at the same offset was stored. */
export function isOverlaid(ledger: Ledger, history: History, id: number, key: string): boolean {
  const ofPlace = history.changesOf(key).filter(({ operation }) => {
    return operation.kind === 'setrange' && operation.id % rangePlaces === id % rangePlaces;
  });
  const own = ofPlace.find(({ operation }) => operation.id === id);
  if (own === undefined) return false;
  return ofPlace.some(({ operation, begunAtMs, endedAtMs }) => {
    const isBeside = endedAtMs >= own.begunAtMs && begunAtMs <= own.endedAtMs;
    return isBeside && ledger.historyOf(key).of(operation.id).length > 0;
  });
}
