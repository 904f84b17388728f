/**
 * Makes a node report itself as a replica, because some Sentinel clients read only from a server that
 * does. On `sentinel-replica-port`, which is otherwise an ordinary client port, every command says so.
 * Without that port, only ROLE does: other programs use INFO to check that a server accepts writes.
 */

import type { Reply } from '../../redis/resp/reply.ts';
import type { CommandContext } from '../core/command.ts';
import type { InfoFields } from '../core/deps.ts';
import { type Address, addressResolver } from './sentinel-addresses.ts';

const replicaPorts = ['sentinel-replica-port', 'sentinel-replica-tls-port'];

/** True if the Sentinels list the port that the client has connected to as a replica. */
export function isListedAsReplica(call: CommandContext): boolean {
  const { cluster, settings } = call.deps;
  if (replicaPorts.some((name) => settings.number(name) > 0)) return isOnReplicaPort(call);
  const master = cluster.sentinel?.view.master;
  return master?.isAvailable === true && !master.isSelf;
}

export function isOnReplicaPort({ deps, session }: CommandContext): boolean {
  if (deps.cluster.sentinel === undefined) return false;
  return replicaPorts.some((name) => {
    const port = deps.settings.number(name);
    return port > 0 && session.localAddress.endsWith(`:${port}`);
  });
}

/** The reply to ROLE. */
export function replicaRole(call: CommandContext): Reply {
  const { host, port, isUp } = masterLink(call);
  return ['slave', host, port, isUp ? 'connected' : 'connect', 0];
}

/** The `replication` section of INFO. */
export function replicaPortFields(call: CommandContext): InfoFields {
  const { host, port, isUp } = masterLink(call);
  return [
    ['role', 'slave'],
    ['master_host', host],
    ['master_port', port],
    ['master_link_status', isUp ? 'up' : 'down'],
    ['master_sync_in_progress', 0],
    ['slave_repl_offset', 0],
    ['slave_read_only', 0],
    ['connected_slaves', 0],
  ];
}

function masterLink({ deps, session }: CommandContext): Address & { readonly isUp: boolean } {
  const master = deps.cluster.sentinel?.view.master;
  if (master === undefined) return { host: '?', port: 0, isUp: false };
  return { ...addressResolver(deps.settings, session)(master, 'master'), isUp: master.isAvailable };
}
