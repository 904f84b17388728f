/** Prepares a starting node for its `region`, and stops one that lacks it from serving a linked ring. */

import { emptyBytes } from '../../base/bytes.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import { IdentityError } from '../../cluster/membership/identity.ts';
import type { ServingState } from '../../cluster/membership/serving-state.ts';
import type { Topology } from '../../cluster/membership/topology.ts';
import type { LinkNetwork } from '../../cluster/regions/link-network.ts';
import { decodeMemberStatus } from '../../cluster/regions/member-messages.ts';
import { RegionState } from '../../cluster/regions/region-state.ts';
import { currentRegions, firstRegionId } from '../../cluster/regions/table-core.ts';
import { peerKinds } from '../../cluster/transport/peer-messages.ts';
import type { Transport } from '../../cluster/transport/transport.ts';
import type { Store } from '../../storage/engine/store.ts';
import type { Config } from '../config/config.ts';

export interface RegionSetup {
  readonly network: LinkNetwork;
  readonly state: RegionState;
}

/** Returns undefined for a node without a `region`. Throws an `IdentityError` if it needs one. */
export async function loadRegion(
  {
    config,
    store,
    system,
  }: { readonly config: Config; readonly store: Store; readonly system: System },
  { identity }: Topology,
  network: LinkNetwork | undefined,
): Promise<RegionSetup | undefined> {
  const state = await RegionState.load(store, system, identity.regionId ?? firstRegionId);
  const [stored, configured] = [state.own?.name, config.text('region')];
  if (network === undefined) {
    if (!state.isLinked) return undefined;
    throw new IdentityError(
      `this ring is linked to other regions: set 'region' ${stored ?? 'again'}`,
    );
  }
  if (stored !== undefined && stored !== configured)
    throw new IdentityError(
      `region is ${configured} in the configuration, but this ring's is ${stored}`,
    );
  if (network.seeds.length > 0 && identity.regionId === undefined && stored === undefined)
    system.log.warning(
      "'region-seeds' is ignored, because only a new, empty ring can join a region",
    );
  return { network, state };
}

/** A node can join a ring before it learns that the ring is linked. */
export function refuseIfLinked(transport: Transport, servingState: ServingState): void {
  transport.handle(peerKinds.regionStatus, ({ body }) => {
    const { ledger, name } = decodeMemberStatus(body);
    if (currentRegions(ledger.table).length > 1) servingState.markRegionMissing(name);
    return emptyBytes;
  });
}
