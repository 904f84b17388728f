/**
 * Chooses the node on which a transaction runs. If all keys have the same coordinator, it runs there
 * and needs no lease. Otherwise it runs on a node that owns all the keys and leases them. If there is
 * none, the client's node runs it as a cross-group transaction.
 */

import type { RingView } from '../../../cluster/leadership/ring-view.ts';
import type { KeyLocator, RecordKey } from '../../../storage/records/record-key.ts';
import type { QuorumOverrides } from '../../operations/coordinator.ts';
import type { OperationSettings } from '../../quorum/deps.ts';
import { hasRemoteKeys, ownerRoutes } from '../../quorum/routes.ts';
import { samplePrefix } from './common-key-prefix.ts';

interface RoutingDeps {
  readonly locator: KeyLocator;
  readonly ring: RingView;
}

interface QuorumDeps {
  readonly ring: RingView;
  readonly settings: () => OperationSettings;
}

interface QuorumRequest extends QuorumOverrides {
  readonly recordKeys: readonly RecordKey[];
}

/**
 * Returns undefined if no reachable member owns all the slots. The coordinator of `target` is
 * preferred, so that it need not fetch that key from its peers afterwards.
 */
export function chooseExecutor(
  deps: RoutingDeps,
  slots: readonly number[],
  recordKeys: readonly RecordKey[],
  target: Buffer | undefined,
): number | undefined {
  return (
    commonCoordinator(deps, slots) ?? commonOwner(deps, slots, target ?? samplePrefix(recordKeys))
  );
}

/** True if this node can run a cross-group transaction on the keys, which needs all their quorums. */
export function canSpanGroups(deps: QuorumDeps, request: QuorumRequest): boolean {
  return hasRemoteKeys(deps.ring) && haveQuorums(deps, request);
}

export function haveQuorums(
  { ring, settings }: QuorumDeps,
  { recordKeys, r, w }: QuorumRequest,
): boolean {
  return recordKeys.every(({ db, slot }) => {
    const defaults = settings().quorum(db);
    const owners = ring.ownersOf(slot);
    const needed = Math.max(r ?? defaults.r, w ?? defaults.w);
    return ring.countUp(owners) >= Math.min(needed, owners.length) || ring.awaitsNewcomers;
  });
}

function commonCoordinator(deps: RoutingDeps, slots: readonly number[]): number | undefined {
  let shared: number | undefined;
  for (const slot of slots) {
    const first = deps.ring.coordinatorOf(slot) ?? ownerRoutes(deps, { slot })[0];
    if (first === undefined || (shared !== undefined && first !== shared)) return undefined;
    shared = first;
  }
  return shared;
}

/**
 * Prefers the coordinator of the keys' common prefix. Transactions on the keys of one queue then run
 * on one node instead of competing for leases. A member that has stepped down is the last choice.
 */
function commonOwner(
  deps: RoutingDeps,
  slots: readonly number[],
  prefix: Buffer,
): number | undefined {
  const { ring } = deps;
  const able = [ring.self, ...ring.others.filter((member) => ring.acceptsWrites(member))].filter(
    (member) => slots.every((slot) => ring.ownersOf(slot).includes(member)),
  );
  const acting = able.filter((member) => ring.isCoordinating(member));
  const owners = acting.length > 0 ? acting : able;
  if (prefix.length === 0) return owners[0];
  const preferred = ownerRoutes(deps, { slot: ring.placement.slotOf(prefix) })[0];
  return owners.find((member) => member === preferred) ?? owners[0];
}
