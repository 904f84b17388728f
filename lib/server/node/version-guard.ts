/** Keeps a node from starting in a ring that has not been upgraded to 0.2.0. */

import type { RingView } from '../../cluster/leadership/ring-view.ts';
import type { MemberConnector } from '../../cluster/membership/member-connector.ts';
import { outdatedPeerText } from '../../cluster/transport/peer-protocol.ts';

/**
 * Returns why this node must not start, if a member's release is too old. Once the whole ring has
 * reached 0.2.0, such a member only counts as down, unless a majority has been rolled back.
 */
export function startupRefusal(ring: RingView, connector: MemberConnector): string | undefined {
  const outdated = ring.others.filter((member) => connector.isOutdated(ring.idOf(member)));
  const [first] = outdated;
  if (first === undefined) return undefined;
  if (ring.allSupport('pipeline') && 2 * outdated.length <= ring.active.length) return undefined;
  return `member ${ring.nameOf(first)} ${outdatedPeerText}`;
}
