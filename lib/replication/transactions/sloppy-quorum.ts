/**
 * Sloppy quorum rules for transactions, for when most owners of their keys are down.
 *
 * Owners that come back execute writes before they have received their hints. A change held only in
 * hints may therefore be overwritten, as can happen to a single INCR. A transaction that updated
 * two keys could lose half its effect, changing the total of two accounts, so it requires
 * acknowledgements from real owners.
 */

import type { RingView } from '../../cluster/leadership/ring-view.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import type { StagedRecord } from '../../storage/replica/staged-record.ts';
import type { OperationSettings } from '../coordinator/common/deps.ts';
import type { TransactionOptions } from './transaction.ts';

interface SloppyQuorumDeps {
  readonly ring: RingView;
  readonly settings: () => OperationSettings;
}

/**
 * True if hints for these changes may count toward W. Hints for elements never do, because reads do
 * not consult them.
 */
export function allowsSloppyQuorum(
  deps: SloppyQuorumDeps,
  changed: readonly StagedRecord[],
  { ignoresValue }: TransactionOptions,
): boolean {
  if (!changed.every(({ recordKey }) => !recordKey.isElement && hasFallbacks(deps, recordKey)))
    return false;
  return changed.filter(({ recordKey }) => ignoresValue?.(recordKey) !== true).length <= 1;
}

/**
 * Returns a function that gives each key's read quorum: the highest R in the batch. It is lowered
 * to the number of live owners if all the transactions only overwrite the key.
 */
export function batchReadQuorum(
  deps: SloppyQuorumDeps,
  transactions: readonly { readonly needs: TransactionOptions }[],
): (recordKey: RecordKey) => number {
  const { ring, settings } = deps;
  const asked = transactions.reduce((most, { needs }) => Math.max(most, needs.r ?? 1), 1);
  const isUsual = transactions.some(({ needs }) => needs.r === undefined);
  return (recordKey) => {
    const r = isUsual ? Math.max(asked, settings().quorum(recordKey.db).r) : asked;
    const up = ring.countUp(ring.ownersOf(recordKey.slot));
    if (up >= r || !hasFallbacks(deps, recordKey)) return r;
    return transactions.every(({ needs }) => needs.ignoresValue?.(recordKey)) ? up : r;
  };
}

function hasFallbacks({ ring, settings }: SloppyQuorumDeps, { slot }: RecordKey): boolean {
  return !settings().strict && ring.fallbacksOf(slot).length > 0;
}
