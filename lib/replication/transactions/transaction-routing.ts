/**
 * Chooses the node on which a transaction runs. If all keys have the same coordinator, it runs
 * there and costs no more than an INCR. Otherwise it runs on a node that owns all the keys and
 * leases them (`leases.ts`).
 */

import type { RingView } from '../../cluster/leadership/ring-view.ts';
import type { KeyLocator, RecordKey } from '../../storage/records/record-key.ts';
import type { KeysCoordinator } from '../coordinator/common/coordinator.ts';
import { ownerRoutes } from '../coordinator/common/routes.ts';
import { commonKeyPrefix } from './common-key-prefix.ts';
import type { DatabaseKey } from './transaction.ts';

interface RoutingDeps {
  readonly locator: KeyLocator;
  readonly ring: RingView;
}

/** Implements `TransactionManager.nodeFor` for a ring. */
export function routeTransaction(
  deps: RoutingDeps,
  db: number,
  keys: readonly Buffer[],
  target: Buffer | undefined,
): KeysCoordinator {
  const { ring, locator } = deps;
  if (!ring.allSupport('transactions')) return 'cross-shard';
  const recordKeys = keys.map((key) => locator.locate(db, key));
  const node =
    commonCoordinator(deps, recordKeys) ??
    commonOwner(deps, db, recordKeys, target ?? commonKeyPrefix(keys));
  if (node === undefined) return 'cross-shard';
  return node === ring.self ? 'here' : { peer: ring.idOf(node) };
}

/** Returns the coordinator of these keys if they all have the same one. */
function commonCoordinator(
  deps: RoutingDeps,
  recordKeys: readonly RecordKey[],
): number | undefined {
  let shared: number | undefined;
  for (const recordKey of recordKeys) {
    const first = deps.ring.coordinatorOf(recordKey.slot) ?? ownerRoutes(deps, recordKey)[0];
    if (first === undefined || (shared !== undefined && first !== shared)) return undefined;
    shared = first;
  }
  return shared;
}

/**
 * Returns a member that owns all the keys, preferring the coordinator of their common prefix.
 * Transactions on the keys of one queue then run on one node instead of competing for leases. A
 * member that has stepped down for shutdown is the last choice.
 */
function commonOwner(
  deps: RoutingDeps,
  db: number,
  recordKeys: readonly RecordKey[],
  prefix: Buffer,
): number | undefined {
  const { ring, locator } = deps;
  const able = [ring.self, ...ring.others.filter((member) => ring.acceptsWrites(member))].filter(
    (member) => recordKeys.every(({ slot }) => ring.ownersOf(slot).includes(member)),
  );
  const acting = able.filter((member) => ring.isCoordinating(member));
  const owners = acting.length > 0 ? acting : able;
  if (prefix.length === 0) return owners[0];
  const preferred = ownerRoutes(deps, locator.locate(db, prefix))[0];
  return owners.find((member) => member === preferred) ?? owners[0];
}

/** True if some member, up or down, owns all of these keys. */
export function haveCommonOwner(
  { ring, locator }: RoutingDeps,
  keys: readonly DatabaseKey[],
): boolean {
  const slots = keys.map(({ db, key }) => locator.locate(db, key).slot);
  const members = [ring.self, ...ring.others];
  return members.some((member) => slots.every((slot) => ring.ownersOf(slot).includes(member)));
}
