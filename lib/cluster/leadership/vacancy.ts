/**
 * Handles slots that briefly have no coordinator, because all owners have just started or have
 * stepped down together after their machine stalled. Writes then wait at the sender (see
 * `hold-back.ts`). An owner that has stepped down would reject them. A starting owner would queue
 * them until it has acquired leadership, which in turn waits for the sender's in-flight writes.
 */
import type { RingView } from './ring-view.ts';
import type { Succession } from './succession.ts';
import type { Terms } from './terms.ts';

/**
 * A member that steps down normally reacquires leadership or exits within this time. Otherwise it
 * is unfit to coordinate, but still runs writes that no other owner can.
 */
const returnMs = 2500;

export interface VacancyParts {
  readonly ring: Pick<RingView, 'coordinatorsOf' | 'self' | 'takesWrites'>;
  readonly succession: Pick<Succession, 'isReturning'>;
  readonly terms: Pick<Terms, 'begins' | 'hasChangedWithin'>;
}

/** True if an owner is about to acquire leadership of a slot that has no coordinator. */
export function isFilledSoon({ ring, succession, terms }: VacancyParts, slot: number): boolean {
  const there = ring.coordinatorsOf(slot).filter((owner) => ring.takesWrites(owner));
  const begins = (owner: number): boolean => owner !== ring.self && terms.begins(owner);
  const returns = (owner: number): boolean =>
    owner === ring.self ? succession.isReturning : terms.hasChangedWithin(owner, returnMs);
  return there.length > 0 && (there.every(begins) || there.some(returns));
}
