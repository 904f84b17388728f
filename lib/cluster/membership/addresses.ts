/**
 * Tracks each member's name, host and ports. Members announce these in introductions when a link
 * comes up (`keeper.ts`) and by gossip, and this class decides which announcements to trust.
 * Addresses are stored with the layouts (`topology.ts`). Zone and weight come only from the layout.
 */
import type { Member } from '../gossip/member.ts';
import type { PeerAddress, PeerId } from '../transport/transport.ts';
import { nameOfAddress } from './seeds.ts';
import type { Topology } from './topology.ts';

type Where = Pick<Member, 'name' | 'host' | 'port' | 'peerPort'>;
type Stored = Pick<Topology, 'members' | 'isActive' | 'noteMember'>;

export class Addresses {
  readonly #topology: Stored;
  readonly #distrusted = new Set<PeerId>();

  constructor(topology: Stored) {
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
    const where = address && nameOfAddress(address);
    return this.#topology.members.find(
      ({ id, host, peerPort }) =>
        nameOfAddress({ host, port: peerPort }) === where && this.#topology.isActive(id),
    );
  }

  /** Applies a member's announcement. An empty host leaves the known host unchanged. */
  hear(id: PeerId, { name, host, port, peerPort }: Where): void {
    const known = this.of(id);
    if (known === undefined || this.#distrusted.has(id)) return;
    const now = { ...known, name, host: host || known.host, port, peerPort };
    if (!isSamePlace(known, now)) this.#topology.noteMember(now);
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

export function isSamePlace(a: Where, b: Where): boolean {
  return a.name === b.name && a.host === b.host && a.port === b.port && a.peerPort === b.peerPort;
}
