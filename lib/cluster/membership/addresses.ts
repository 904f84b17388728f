/**
 * Tracks each member's name, host and ports. Members announce these in introductions when a link
 * comes up (`member-connector.ts`) and by gossip, and this class decides which announcements to trust.
 * Addresses are stored with the layouts (`topology.ts`). Zone and weight come only from the layout.
 */
import type { Member } from '../gossip/member.ts';
import type { PeerAddress, PeerId } from '../transport/transport.ts';
import { addressKey } from './seeds.ts';
import type { Topology } from './topology.ts';

type MemberLocation = Pick<Member, 'name' | 'host' | 'port' | 'peerPort'>;
type MemberStore = Pick<Topology, 'members' | 'isActive' | 'updateMember'>;

export class MemberAddresses {
  readonly #topology: MemberStore;
  readonly #distrusted = new Set<PeerId>();

  constructor(topology: MemberStore) {
    this.#topology = topology;
  }

  of(id: PeerId): Member | undefined {
    return this.#topology.members.find((member) => member.id === id);
  }

  /**
   * Returns the active member at this address. A former member's address may be reused by another
   * node.
   */
  memberAt(address: PeerAddress | undefined): Member | undefined {
    const addressName = address && addressKey(address);
    return this.#topology.members.find(
      ({ id, host, peerPort }) =>
        addressKey({ host, port: peerPort }) === addressName && this.#topology.isActive(id),
    );
  }

  /** Applies a member's announcement. An empty host leaves the known host unchanged. */
  update(id: PeerId, { name, host, port, peerPort }: MemberLocation): void {
    const known = this.of(id);
    if (known === undefined || this.#distrusted.has(id)) return;
    const updated = { ...known, name, host: host || known.host, port, peerPort };
    if (!isSameLocation(known, updated)) this.#topology.updateMember(updated);
  }

  /** Ignores a member's announcements because two processes are running under its ID. */
  distrust(id: PeerId): void {
    this.#distrusted.add(id);
  }

  /**
   * Trusts the member again once the duplicate process is gone. Returns false if it was not
   * distrusted.
   */
  trustAgain(id: PeerId): boolean {
    return this.#distrusted.delete(id);
  }
}

export function isSameLocation(a: MemberLocation, b: MemberLocation): boolean {
  return a.name === b.name && a.host === b.host && a.port === b.port && a.peerPort === b.peerPort;
}
