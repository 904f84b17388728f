/**
 * Where each member is: its name, host and ports. Members say so themselves, in introductions
 * whenever links come up (`keeper.ts`) and by gossip; here it is decided what to believe. It is
 * stored beside the layouts (`topology.ts`), which alone say what zone and weight a member has.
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

  /** The address of a member that is in no layout any more is free for another node. */
  memberAt(address: PeerAddress | undefined): Member | undefined {
    const where = address && nameOfAddress(address);
    return this.#topology.members.find(
      ({ id, host, peerPort }) =>
        nameOfAddress({ host, port: peerPort }) === where && this.#topology.isActive(id),
    );
  }

  /** Takes what a member says of itself; without a host it is where it was. */
  hear(id: PeerId, { name, host, port, peerPort }: Where): void {
    const known = this.of(id);
    if (known === undefined || this.#distrusted.has(id)) return;
    const now = { ...known, name, host: host || known.host, port, peerPort };
    if (!isSamePlace(known, now)) this.#topology.noteMember(now);
  }

  /** Two processes run as this member, so what they say is not believed. */
  distrust(id: PeerId): void {
    this.#distrusted.add(id);
  }

  /** One of the two is gone; false if there was only one. */
  trustAgain(id: PeerId): boolean {
    return this.#distrusted.delete(id);
  }
}

export function isSamePlace(a: Where, b: Where): boolean {
  return a.name === b.name && a.host === b.host && a.port === b.port && a.peerPort === b.peerPort;
}
