/** Edits of a key share a write, which shows only the last SETRANGE of each place. */
import type { Ledger } from './ledger.ts';
import { rangePlaces } from './requests.ts';
import type { History } from './running.ts';

/** Whether it is a SETRANGE, and another one of its place and its time is stored. */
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
