/** The slot map with the addresses that apply to one client's connection. */

import type { SlotMap, SlotMapMember } from '../../model/ring/slot-map.ts';
import type { CommandContext } from '../core/command.ts';
import type { Session } from '../session/session.ts';
import type { Settings } from '../settings/settings.ts';

export interface ClientSlotMapMember extends SlotMapMember {
  /** Empty if none is announced. */
  readonly hostname: string;
  /** The name to connect to; null tells the client to reuse the host of its current connection. */
  readonly endpoint: string | null;
  /** `port` is one of these two, depending on the connection. `tlsPort` is 0 if there is none. */
  readonly plainPort: number;
  readonly tlsPort: number;
}

export interface ClientSlotMap extends SlotMap {
  readonly members: readonly ClientSlotMapMember[];
  /** The value of `cluster-preferred-endpoint-type`. */
  readonly endpointType: string;
}

interface Viewer {
  /** The IP address that the client connected to. */
  readonly localHost: string;
  readonly usesTls: boolean;
  readonly endpointType: string;
}

const loopback = '127.0.0.1';
const maxViewers = 16;
const tlsPortDirectives = ['tls-port', 'sentinel-tls-port', 'sentinel-replica-tls-port'];

/** Encoded replies are cached by map, so equal viewers must get the same object. */
const cache = new WeakMap<SlotMap, Map<string, ClientSlotMap>>();

export function clientSlotMap(call: CommandContext): ClientSlotMap {
  const map = call.deps.cluster.slotMap();
  const viewer = viewerOf(call.deps.settings, call.session);
  const key = JSON.stringify(viewer);
  const byViewer = cache.get(map) ?? new Map<string, ClientSlotMap>();
  let clientMap = byViewer.get(key);
  if (clientMap === undefined) {
    const members = map.members.map((member, at) =>
      memberForViewer(member, at === map.self, viewer),
    );
    clientMap = { ...map, members, endpointType: viewer.endpointType };
    if (byViewer.size >= maxViewers) byViewer.clear();
    cache.set(map, byViewer.set(key, clientMap));
  }
  return clientMap;
}

export function viewerOf(settings: Settings, session: Session): Viewer {
  // Unix sockets have port 0 and do not match.
  const [, localHost = loopback, port] =
    /^\[?(.*?)\]?:([1-9]\d*)$/.exec(session.localAddress) ?? [];
  return {
    localHost,
    usesTls: tlsPortDirectives.some((name) => Number(port) === settings.number(name)),
    endpointType: settings.text('cluster-preferred-endpoint-type'),
  };
}

export function memberForViewer(
  member: SlotMapMember,
  isSelf: boolean,
  viewer: Viewer,
): ClientSlotMapMember {
  const { hostname = '', port = 0, tlsPort = 0, busPort = 0 } = member.announced ?? {};
  const host = hostOf(member, isSelf, viewer);
  const plainPort = port || member.port;
  return {
    ...member,
    host,
    hostname,
    endpoint: preferredEndpoint(member, host, viewer),
    port: viewer.usesTls && tlsPort > 0 ? tlsPort : plainPort,
    plainPort,
    tlsPort,
    peerPort: busPort || member.peerPort,
  };
}

function hostOf(
  { host, announced }: SlotMapMember,
  isSelf: boolean,
  { localHost }: Viewer,
): string {
  const usesIpv6 = localHost.includes(':') && !localHost.startsWith('::ffff:');
  const explicit = (usesIpv6 ? announced?.ipv6 : announced?.ipv4) || announced?.host;
  if (explicit) return explicit;
  // A node that listens on all addresses calls itself 127.0.0.1 until a peer reaches it.
  return isSelf && host === loopback && localHost !== '::1' ? localHost : host;
}

function preferredEndpoint(
  { announced }: SlotMapMember,
  host: string,
  viewer: Viewer,
): string | null {
  if (viewer.endpointType === 'unknown-endpoint') return null;
  // Clients must still reach a member that is too old to announce its hostname.
  if (viewer.endpointType === 'ip' || announced === undefined) return host;
  return announced.hostname || '?';
}
