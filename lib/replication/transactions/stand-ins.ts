/**
 * What a unit of work may do while most owners of its keys are away (sloppy quorum).
 *
 * Owners that come back decide without the hints that wait for them. So a change that only hints
 * hold may be replaced, as that of a single INCR may. A unit that has decided on two keys would be
 * undone by half, and the sum of two accounts would change: it needs the owners themselves.
 */

import type { RingView } from '../../cluster/leadership/ring-view.ts';
import type { Place } from '../../storage/records/place.ts';
import type { Draft } from '../../storage/replica/draft.ts';
import type { OperationSettings } from '../coordinator/common/parts.ts';
import type { UnitNeeds } from './unit.ts';

interface StandInParts {
  readonly ring: RingView;
  readonly settings: () => OperationSettings;
}

/** Whether hints for these changes count toward W. Those of elements do not: no read finds them. */
export function mayBeHinted(
  parts: StandInParts,
  changed: readonly Draft[],
  { ignores }: UnitNeeds,
): boolean {
  if (!changed.every(({ place }) => !place.isElement && hasStandIns(parts, place))) return false;
  return changed.filter(({ place }) => ignores?.(place) !== true).length <= 1;
}

/** The most answers that one of these units asks for of a key; fewer if they only overwrite it. */
export function answersFor(
  parts: StandInParts,
  units: readonly { readonly needs: UnitNeeds }[],
): (place: Place) => number {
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

function hasStandIns({ ring, settings }: StandInParts, { slot }: Place): boolean {
  return !settings().strict && ring.fallbacksOf(slot).length > 0;
}
