/** The addresses at which one client can reach a member as a master, a replica or a Sentinel. */

import type { SentinelMember } from '../../cluster/sentinel/master-election.ts';
import { memberForViewer, viewerOf } from '../cluster/client-slot-map.ts';
import type { Session } from '../session/session.ts';
import type { Settings } from '../settings/settings.ts';

export type SentinelRole = 'master' | 'slave' | 'sentinel';

export interface Address {
  readonly host: string;
  readonly port: number;
}

export type AddressResolver = (member: SentinelMember, role: SentinelRole) => Address;

export function addressResolver(settings: Settings, session: Session): AddressResolver {
  const viewer = viewerOf(settings, session);
  const announcesTls = settings.text('sentinel-announce-tls');
  const usesTls = announcesTls === 'auto' ? viewer.usesTls : announcesTls === 'yes';
  return (member, role) => {
    const data = memberForViewer(member, member.isSelf, { ...viewer, usesTls });
    const { sentinel = 0, sentinelTls = 0, replica = 0, replicaTls = 0 } = member.ports ?? {};
    const ports = {
      master: data.port,
      slave: (data.port === data.tlsPort ? replicaTls : replica) || data.port,
      sentinel: viewer.usesTls ? sentinelTls : sentinel,
    };
    const host = (viewer.endpointType === 'hostname' && data.hostname) || data.host;
    return { host, port: ports[role] };
  };
}

export function formatAddress({ host, port }: Address): string {
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`;
}

export function masterNames(settings: Settings): readonly string[] {
  return settings.text('sentinel-master-name').split(' ');
}
