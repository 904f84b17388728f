/** Keeps a node from starting in a ring that has not been upgraded to 0.3.0. */

import type { MemberConnector } from '../../cluster/membership/member-connector.ts';
import { outdatedPeerText } from '../../cluster/transport/peer-protocol.ts';
import type { RingComponents } from './ring-components.ts';

/**
 * Returns why this node must not start, if a member's release is too old. Once the whole ring has
 * reached 0.3.0, such a member only counts as down, unless a majority has been rolled back.
 */
export function startupRefusal(
  { capabilities, ring }: Pick<RingComponents, 'capabilities' | 'ring'>,
  connector: MemberConnector,
): string | undefined {
  const outdated = ring.others.filter((member) => connector.isOutdated(ring.idOf(member)));
  const [first] = outdated;
  if (first === undefined) return undefined;
  if (capabilities.isUpgraded && 2 * outdated.length <= ring.active.length) return undefined;
  return `member ${ring.nameOf(first)} ${outdatedPeerText}`;
}
