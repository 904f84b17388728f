/**
 * Lists the members that may coordinate a key, in order of preference. All nodes choose the same
 * first member, so a key's writes execute on one node, in one order.
 *
 * Routes follow the oldest active layout, which all members retire at nearly the same time. A
 * suspect owner remains a candidate until it is marked down. Otherwise, nodes that disagree about a
 * brief silence would send writes to different owners.
 */
import { NotCoordinator } from '../../../base/errors.ts';
import type { Leadership } from '../../../cluster/leadership/leadership.ts';
import type { RingView } from '../../../cluster/leadership/ring-view.ts';
import type { PeerRequest } from '../../../cluster/transport/transport.ts';
import type { RecordKey } from '../../../storage/records/record-key.ts';
import type { OperationSettings } from './deps.ts';

/** True if this node coordinates writes to the key. */
export function isCoordinatedHere(
  { ring }: { readonly ring: RingView },
  { slot }: RecordKey,
): boolean {
  return ring.coordinatorOf(slot) === ring.self;
}

/**
 * Returns the candidate coordinators of a read-modify-write, best first. Only owners qualify, since
 * only they have the current value.
 */
export function ownerRoutes(
  { ring }: { readonly ring: RingView },
  { slot }: RecordKey,
): readonly number[] {
  const owners = ring.coordinatorsOf(slot).filter((member) => ring.acceptsWrites(member));
  const acting = owners.filter((owner) => ring.isCoordinating(owner));
  return acting.length === owners.length
    ? owners
    : [...acting, ...owners.filter((owner) => !acting.includes(owner))];
}

/**
 * Returns the candidate coordinators of a write that needs no read. With a sloppy quorum, fallbacks
 * follow the owners.
 */
export function sloppyRoutes(
  deps: { readonly ring: RingView; readonly settings: () => OperationSettings },
  recordKey: RecordKey,
): readonly number[] {
  const { ring, settings } = deps;
  const owners = ownerRoutes(deps, recordKey);
  if (settings().strict) return owners;
  const fallbacks = ring.fallbacksOf(recordKey.slot).filter((member) => ring.acceptsWrites(member));
  return [...owners, ...fallbacks];
}

interface CoordinatorCheckDeps {
  readonly ring: Pick<RingView, 'supports' | 'numberOf' | 'self'>;
  readonly leadership: Pick<Leadership, 'isServingSoon' | 'mayHaveBeenRetried'>;
}

/**
 * Throws `NotCoordinator` for a forwarded write that another node should coordinate. This applies
 * if the write was delayed for too long, or if this node is not coordinating yet and the sender
 * runs release 5394cea, which tries the next owner instead of waiting.
 */
export function rejectUnlessCoordinator(
  { ring, leadership }: CoordinatorCheckDeps,
  { from, delayedMs }: Pick<PeerRequest, 'from' | 'delayedMs'>,
): void {
  const senderWaits =
    leadership.isServingSoon || ring.supports(ring.numberOf(from) ?? ring.self, 'leadership');
  if (leadership.mayHaveBeenRetried(delayedMs) || !senderWaits) throw new NotCoordinator();
}
