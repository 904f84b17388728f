/**
 * Lists the members that may coordinate a key, in order of preference. All nodes choose the same
 * first member, so a key's writes execute on one node, in one order.
 *
 * Routes follow the oldest active layout, which all members retire at nearly the same time. A
 * suspect owner remains a candidate until it is marked down. Otherwise, nodes that disagree about a
 * brief silence would send writes to different owners.
 */

import type { RingView } from '../../../cluster/leadership/ring-view.ts';
import type { RecordKey } from '../../../storage/records/record-key.ts';
import type { OperationSettings } from './deps.ts';

/**
 * Returns the candidate coordinators of a read-modify-write, best first. Only owners qualify, since
 * only they have the current value.
 */
export function ownerRoutes(
  { ring }: { readonly ring: RingView },
  { slot }: Pick<RecordKey, 'slot'>,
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
