/**
 * Sloppy quorum rules for transactions, for when most owners of their keys are down.
 *
 * Owners that come back execute writes before they have received their hints. A change held only in
 * hints may therefore be overwritten, as can happen to a single INCR. A transaction that updated
 * two keys could lose half its effect, changing the total of two accounts, so it requires
 * acknowledgements from real owners.
 */

import type { RingView } from '../../cluster/leadership/ring-view.ts';
import type { RecordKey } from '../../storage/records/place.ts';
import type { StagedRecord } from '../../storage/replica/draft.ts';
import type { OperationSettings } from '../coordinator/common/parts.ts';
import type { UnitNeeds } from './unit.ts';

interface StandInParts {
  readonly ring: RingView;
  readonly settings: () => OperationSettings;
}

/**
 * True if hints for these changes may count toward W. Hints for elements never do, because reads do
 * not consult them.
 */
export function mayBeHinted(
  parts: StandInParts,
  changed: readonly StagedRecord[],
  { ignores }: UnitNeeds,
): boolean {
  if (!changed.every(({ recordKey: place }) => !place.isElement && hasStandIns(parts, place)))
    return false;
  return changed.filter(({ recordKey: place }) => ignores?.(place) !== true).length <= 1;
}

/**
 * Returns a function that gives each key's read quorum: the highest R in the batch. It is lowered
 * to the number of live owners if all the transactions only overwrite the key.
 */
export function answersFor(
  parts: StandInParts,
  units: readonly { readonly needs: UnitNeeds }[],
): (place: RecordKey) => number {
  const { ring, settings } = parts;
  const asked = units.reduce((most, { needs }) => Math.max(most, needs.r ?? 1), 1);
  const isUsual = units.some(({ needs }) => needs.r === undefined);
  return (place) => {
    const r = isUsual ? Math.max(asked, settings().quorum(place.db).r) : asked;
    const up = ring.countUp(ring.ownersOf(place.slot));
    if (up >= r || !hasStandIns(parts, place)) return r;
    return units.every(({ needs }) => needs.ignores?.(place)) ? up : r;
  };
}

function hasStandIns({ ring, settings }: StandInParts, { slot }: RecordKey): boolean {
  return !settings().strict && ring.fallbacksOf(slot).length > 0;
}
