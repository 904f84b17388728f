/**
 * Handles slots that briefly have no coordinator, because all owners have just started or have
 * stepped down together after their machine stalled. Writes then wait at the sender (see
 * `reroute-queue.ts`). An owner that has stepped down would reject them. A starting owner would queue
 * them until it has acquired leadership, which in turn waits for the sender's in-flight writes.
 */

import type { Leadership } from './leadership.ts';
import type { RingView } from './ring-view.ts';
import type { MemberTerms } from './terms.ts';

/**
 * A member that steps down normally reacquires leadership or exits within this time. Otherwise it
 * is unfit to coordinate, but still runs writes that no other owner can.
 */
const reacquireMs = 2500;

export interface VacancyDeps {
  readonly ring: Pick<RingView, 'coordinatorsOf' | 'self' | 'acceptsWrites'>;
  readonly leadership: Pick<Leadership, 'willServeAgain'>;
  readonly terms: Pick<MemberTerms, 'isStarting' | 'hasChangedWithin'>;
}

/** True if an owner is about to acquire leadership of a slot that has no coordinator. */
export function expectsCoordinator(
  { ring, leadership, terms }: VacancyDeps,
  slot: number,
): boolean {
  const writable = ring.coordinatorsOf(slot).filter((owner) => ring.acceptsWrites(owner));
  const isStarting = (owner: number): boolean => owner !== ring.self && terms.isStarting(owner);
  const isReturning = (owner: number): boolean =>
    owner === ring.self ? leadership.willServeAgain : terms.hasChangedWithin(owner, reacquireMs);
  return writable.length > 0 && (writable.every(isStarting) || writable.some(isReturning));
}
