/** Finds the shards of a source that is a Redis Cluster, and makes sure that no slots are moving. */

import { CodecError } from '../../base/byte-reader.ts';
import { reshardingMessage } from '../../commands/replicaof/stream-selection.ts';
import { SourceError } from './source-link.ts';
import {
  type ClusterView,
  haveSameSlots,
  parseClusterNodes,
  type SourceAddress,
} from './source-shards-core.ts';

/** Returns the reply of CLUSTER NODES, or undefined if the server is not in a cluster. */
export type ListNodes = (address: SourceAddress) => Promise<string | undefined>;

/** A key that moves leaves one shard's stream and enters another's, in no known order. */
export class ReshardingError extends SourceError {
  constructor() {
    super(reshardingMessage);
  }
}

/**
 * Returns undefined if the server is not in a cluster. Asks every master, because only those involved
 * know of a migration. With `earlier`, the slots must also not have moved since then.
 */
export async function inspectCluster(
  listNodes: ListNodes,
  seed: SourceAddress,
  earlier?: ClusterView,
): Promise<ClusterView | undefined> {
  const view = await readView(listNodes, seed);
  if (view === undefined) return undefined;
  const isSteady = (other: ClusterView | undefined): boolean =>
    other !== undefined && !other.isMigrating && haveSameSlots(other.shards, view.shards);
  if (!isSteady(view) || !isSteady(earlier ?? view)) throw new ReshardingError();
  const views = await Promise.all(view.shards.map((master) => readMasterView(listNodes, master)));
  if (!views.every(isSteady)) throw new ReshardingError();
  return view;
}

async function readView(
  listNodes: ListNodes,
  address: SourceAddress,
): Promise<ClusterView | undefined> {
  const text = await listNodes(address);
  try {
    return text === undefined ? undefined : parseClusterNodes(text, address);
  } catch (error) {
    throw error instanceof CodecError ? new SourceError(error.message) : error;
  }
}

async function readMasterView(
  listNodes: ListNodes,
  master: SourceAddress,
): Promise<ClusterView | undefined> {
  try {
    return await readView(listNodes, master);
  } catch (error) {
    if (!(error instanceof SourceError)) throw error;
    throw new SourceError(`the master ${master.host}:${master.port}: ${error.message}`);
  }
}
