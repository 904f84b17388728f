/**
 * Chooses the node on which a transaction runs. If all keys have the same coordinator, it runs
 * there and costs no more than an INCR. Otherwise it runs on a node that owns all the keys and
 * leases them (`loans.ts`).
 */

import type { RingView } from '../../cluster/leadership/ring-view.ts';
import type { KeyLocator, RecordKey } from '../../storage/records/place.ts';
import type { KeysCoordinator } from '../coordinator/common/coordinator.ts';
import { ownerRoutes } from '../coordinator/common/routes.ts';
import { sharedBeginning } from './shared-beginning.ts';
import type { Key } from './unit.ts';

interface RouteParts {
  readonly locator: KeyLocator;
  readonly ring: RingView;
}

/** Implements `TransactionManager.nodeFor` for a ring. */
export function nodeForUnit(
  parts: RouteParts,
  db: number,
  keys: readonly Buffer[],
  target: Buffer | undefined,
): KeysCoordinator {
  const { ring, locator } = parts;
  if (!ring.allSupport('units')) return 'several';
  const places = keys.map((key) => locator.locate(db, key));
  const node =
    firstOwnerOfAll(parts, places) ??
    ownerOfAll(parts, db, places, target ?? sharedBeginning(keys));
  if (node === undefined) return 'several';
  return node === ring.self ? 'here' : { peer: ring.idOf(node) };
}

/** Returns the coordinator of these keys if they all have the same one. */
function firstOwnerOfAll(parts: RouteParts, places: readonly RecordKey[]): number | undefined {
  let shared: number | undefined;
  for (const place of places) {
    const first = parts.ring.coordinatorOf(place.slot) ?? ownerRoutes(parts, place)[0];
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
function ownerOfAll(
  parts: RouteParts,
  db: number,
  places: readonly RecordKey[],
  family: Buffer,
): number | undefined {
  const { ring, locator } = parts;
  const able = [ring.self, ...ring.others.filter((member) => ring.acceptsWrites(member))].filter(
    (member) => places.every(({ slot }) => ring.ownersOf(slot).includes(member)),
  );
  const acting = able.filter((member) => ring.isCoordinating(member));
  const owners = acting.length > 0 ? acting : able;
  if (family.length === 0) return owners[0];
  const meeting = ownerRoutes(parts, locator.locate(db, family))[0];
  return owners.find((member) => member === meeting) ?? owners[0];
}

/** True if some member, up or down, owns all of these keys. */
export function haveCommonOwner({ ring, locator }: RouteParts, keys: readonly Key[]): boolean {
  const slots = keys.map(({ db, key }) => locator.locate(db, key).slot);
  const members = [ring.self, ...ring.others];
  return members.some((member) => slots.every((slot) => ring.ownersOf(slot).includes(member)));
}
