/** Connects the Sentinel master election to the node's membership, health and clients. */

import type { System } from '../../base/runtime/interfaces.ts';
import type { RingBootstrap } from '../../cluster/membership/ring-bootstrap.ts';
import type { Topology } from '../../cluster/membership/topology.ts';
import { abstainFromElection, MasterElection } from '../../cluster/sentinel/master-election.ts';
import type { Transport } from '../../cluster/transport/transport.ts';
import type { Clients } from '../../commands/session/clients.ts';
import { announceDirectives } from '../config/cluster-directives.ts';
import type { Config } from '../config/config.ts';
import { announcedSentinelPorts, hasSentinelPort } from '../config/sentinel-directives.ts';
import type { Coordination } from './coordination.ts';
import type { Readiness } from './readiness.ts';

/** A shorter outage is not worth the reconnections. */
const outageGraceMs = 1000;

interface Components {
  readonly system: System;
  readonly config: Config;
  readonly transport: Transport;
  readonly founding: RingBootstrap;
  readonly topology: Topology;
  readonly coordination: Coordination;
  readonly readiness: Readiness;
  readonly clients: Clients;
}

/** Returns undefined if the node has no Sentinel port. */
export function createMasterElection(components: Components): MasterElection | undefined {
  const { system, config, transport, topology, coordination } = components;
  if (!hasSentinelPort(config)) {
    abstainFromElection(transport);
    return undefined;
  }
  const ring = coordination.members;
  const election = new MasterElection({
    system,
    transport,
    selfId: topology.selfId,
    ports: announcedSentinelPorts(config),
    members: () => coordination.slotMaps.current().members,
    isUp: (id) => coordination.membership.status(id) !== 'down',
    canServe: () => condition(components) === 'serving',
  });
  ring.onChange(() => election.update());
  for (const { name } of announceDirectives) config.onChange(name, () => election.update());
  logSwitches(election, components);
  evictStrandedClients(election, components);
  return election;
}

/** A node on `standby` keeps its clients, but does not become the master. */
function condition({
  topology,
  readiness,
  founding,
}: Components): 'serving' | 'standby' | 'leaving' | 'outage' {
  if (!topology.newest.members.includes(topology.selfId)) return 'leaving';
  if (readiness.outage !== undefined || founding.refusal !== undefined) return 'outage';
  return topology.reading.members.includes(topology.selfId) ? 'serving' : 'standby';
}

function logSwitches(election: MasterElection, { system, topology }: Components): void {
  let masterId: string | undefined;
  election.onUpdate(({ master, epoch }) => {
    if (master === undefined || master.id === masterId) return;
    masterId = master.id;
    const member = topology.members.find(({ id }) => id === masterId)?.name;
    system.log.notice('the Sentinel master changed', { member, epoch });
  });
}

/**
 * Closes the client connections, once, when the node stops serving. Most Sentinel clients ask for
 * the master only when they reconnect, so they would otherwise keep getting errors here.
 */
function evictStrandedClients(election: MasterElection, components: Components): void {
  const { system, clients } = components;
  let deadlineMs = Number.POSITIVE_INFINITY;
  let hasServed = false;
  election.onUpdate(() => {
    const reason = condition(components);
    if (reason === 'serving' || reason === 'standby') {
      hasServed = true;
      deadlineMs = Number.POSITIVE_INFINITY;
      return;
    }
    const nowMs = system.clock.monotonicMs();
    deadlineMs = Math.min(deadlineMs, nowMs + outageGraceMs);
    if (!hasServed || (reason === 'outage' && nowMs < deadlineMs)) return;
    hasServed = false;
    system.log.notice('closing client connections so that Sentinel clients move', { reason });
    for (const client of clients.all()) {
      // An operator may be following the ring change from this node.
      if (!client.session.lastCommand.startsWith('dyn.ring')) client.kill('after-replies');
    }
  });
}
