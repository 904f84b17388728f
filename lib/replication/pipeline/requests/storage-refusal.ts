/** The error for a write whose executor cannot store it (rule: write fence). */

import { NotCoordinator } from '../../../base/errors.ts';
import type { RingView } from '../../../cluster/leadership/ring-view.ts';
import type { WriteRequest } from './write-request.ts';

/** Returns `rejection`, unless the request can move to another coordinator of the slot. */
export function storageRefusal(
  ring: Pick<RingView, 'coordinatorOf'>,
  request: WriteRequest,
  slot: number,
  rejection: Error,
): Error {
  const mayMove = request.origin === 'peer' || (request.isForwardable && !request.wasRerouted);
  return mayMove && ring.coordinatorOf(slot) !== undefined ? new NotCoordinator() : rejection;
}
