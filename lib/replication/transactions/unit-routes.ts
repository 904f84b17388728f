/**
 * At which node a unit of work runs: at the first owner of its keys if that is one node, so that it
 * costs what an INCR costs, else at a node that owns them all and borrows them (`loans.ts`).
 */

import type { RingView } from '../../cluster/leadership/ring-view.ts';
import type { Locator, Place } from '../../storage/records/place.ts';
import type { KeysCoordinator } from '../coordinator/common/coordinator.ts';
import { ownerRoutes } from '../coordinator/common/routes.ts';
import { sharedBeginning } from './shared-beginning.ts';
import type { Key } from './unit.ts';

interface RouteParts {
  readonly locator: Locator;
  readonly ring: RingView;
}

/** See `Units.nodeFor`. */
export function nodeForUnit(
  parts: RouteParts,
  db: number,
  keys: readonly Buffer[],
  target: Buffer | undefined,
): KeysCoordinator {
  const { ring, locator } = parts;
  if (!ring.allCan('units')) return 'several';
  const places = keys.map((key) => locator.locate(db, key));
  const node =
    firstOwnerOfAll(parts, places) ??
    ownerOfAll(parts, db, places, target ?? sharedBeginning(keys));
  if (node === undefined) return 'several';
  return node === ring.self ? 'here' : { peer: ring.idOf(node) };
}

/** The member that all these keys are decided at, if that is one. */
function firstOwnerOfAll(parts: RouteParts, places: readonly Place[]): number | undefined {
  let shared: number | undefined;
  for (const place of places) {
    const first = parts.ring.coordinatorOf(place.slot) ?? ownerRoutes(parts, place)[0];
    if (first === undefined || (shared !== undefined && first !== shared)) return undefined;
    shared = first;
  }
  return shared;
}

/**
 * A member that owns all the keys. Units that use the keys of one queue meet at one node, the first
 * owner of what their names begin with: else each waits for keys that the other nodes have
 * borrowed. One that has handed over, because it stops, is the last choice.
 */
function ownerOfAll(
  parts: RouteParts,
  db: number,
  places: readonly Place[],
  family: Buffer,
): number | undefined {
  const { ring, locator } = parts;
  const able = [ring.self, ...ring.others.filter((member) => ring.takesWrites(member))].filter(
    (member) => places.every(({ slot }) => ring.ownersOf(slot).includes(member)),
  );
  const acting = able.filter((member) => ring.acts(member));
  const owners = acting.length > 0 ? acting : able;
  if (family.length === 0) return owners[0];
  const meeting = ownerRoutes(parts, locator.locate(db, family))[0];
  return owners.find((member) => member === meeting) ?? owners[0];
}

/** Whether a member, up or not, owns all of these keys. */
export function haveCommonOwner({ ring, locator }: RouteParts, keys: readonly Key[]): boolean {
  const slots = keys.map(({ db, key }) => locator.locate(db, key).slot);
  const members = [ring.self, ...ring.others];
  return members.some((member) => slots.every((slot) => ring.ownersOf(slot).includes(member)));
}
