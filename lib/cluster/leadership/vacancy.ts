/**
 * A slot that no owner coordinates for a moment: all have just started, or have handed over
 * together because their machine stood still. Its writes wait at their sender (`hold-back.ts`). An
 * owner that has handed over would refuse them. One that starts would keep them until it has taken
 * over, and wait with that until their sender has no write under way.
 */
import type { RingView } from './ring-view.ts';
import type { Succession } from './succession.ts';
import type { Terms } from './terms.ts';

/**
 * A member that has handed over is back within this time, or gone. Else it is unfit, and still runs
 * the writes that no other owner can.
 */
const returnMs = 2500;

export interface VacancyParts {
  readonly ring: Pick<RingView, 'coordinatorsOf' | 'self' | 'takesWrites'>;
  readonly succession: Pick<Succession, 'isReturning'>;
  readonly terms: Pick<Terms, 'begins' | 'hasChangedWithin'>;
}

/** For a slot without a coordinator: whether an owner is about to take over. */
export function isFilledSoon({ ring, succession, terms }: VacancyParts, slot: number): boolean {
  const there = ring.coordinatorsOf(slot).filter((owner) => ring.takesWrites(owner));
  const begins = (owner: number): boolean => owner !== ring.self && terms.begins(owner);
  const returns = (owner: number): boolean =>
    owner === ring.self ? succession.isReturning : terms.hasChangedWithin(owner, returnMs);
  return there.length > 0 && (there.every(begins) || there.some(returns));
}
