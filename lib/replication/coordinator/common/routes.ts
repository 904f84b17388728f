import { NotCoordinator } from '../../../base/errors.ts';
import type { RingView } from '../../../cluster/leadership/ring-view.ts';
import type { Succession } from '../../../cluster/leadership/succession.ts';
import type { Request } from '../../../cluster/transport/transport.ts';
import type { Place } from '../../../storage/records/place.ts';
import type { OperationSettings } from './parts.ts';

/** Whether this node coordinates writes of the key. */
export function isCoordinatedHere({ ring }: { readonly ring: RingView }, { slot }: Place): boolean {
  return ring.coordinatorOf(slot) === ring.self;
}

/** For a write that decides on what is there: only owners know that. */
export function ownerRoutes(
  { ring }: { readonly ring: RingView },
  { slot }: Place,
): readonly number[] {
  const owners = ring.coordinatorsOf(slot).filter((member) => ring.takesWrites(member));
  const acting = owners.filter((owner) => ring.acts(owner));
  return acting.length === owners.length
    ? owners
    : [...acting, ...owners.filter((owner) => !acting.includes(owner))];
}

/** For any other write: in a sloppy quorum, fallbacks coordinate it if no owner can. */
export function allRoutes(
  parts: { readonly ring: RingView; readonly settings: () => OperationSettings },
  place: Place,
): readonly number[] {
  const { ring, settings } = parts;
  const owners = ownerRoutes(parts, place);
  if (settings().strict) return owners;
  const fallbacks = ring.fallbacksOf(place.slot).filter((member) => ring.takesWrites(member));
  return [...owners, ...fallbacks];
}

interface RefusingParts {
  readonly ring: Pick<RingView, 'can' | 'numberOf' | 'self'>;
  readonly succession: Pick<Succession, 'isServingSoon' | 'isElsewhere'>;
}

/**
 * Refuses a write of a peer that another node decides: one that was held up for long, or, while
 * this node does not coordinate yet, one of a node of the first release. That would not wait, and
 * turns to the next owner.
 */
export function refuseElsewhere(
  { ring, succession }: RefusingParts,
  { from, heldMs }: Pick<Request, 'from' | 'heldMs'>,
): void {
  const waits = succession.isServingSoon || ring.can(ring.numberOf(from) ?? ring.self, 'take-over');
  if (succession.isElsewhere(heldMs) || !waits) throw new NotCoordinator();
}
