/**
 * The nodes that an empty node knows of, and whether it may create a ring with them. Addresses come
 * from the configured seeds and from other nodes. An address may lead to this node itself, and two
 * addresses to the same peer.
 */

import type { Clock } from '../../base/runtime/interfaces.ts';
import type { Member } from '../gossip/member.ts';
import { formatPeerAddress } from '../transport/dialler.ts';
import type { PeerAddress, PeerId } from '../transport/transport.ts';
import type { Contact } from './discovery-messages.ts';
import type { Introduction } from './introduction.ts';
import { addressTtlMs, isDnsName, largerFamily, type ResolvedSeed } from './seed-resolver.ts';

export interface SeedsOptions {
  /** A live view of the configured seeds. */
  readonly seeds: readonly ResolvedSeed[];
  /** Addresses stored by an earlier process: proposers, or the target of DYN.RING JOIN. */
  readonly storedAddresses: readonly PeerAddress[];
  readonly bootstrap: boolean;
  /** The value of `bootstrap-expect`; 0 if unset. */
  readonly expectedNodes: number;
}

/** Without `bootstrap-expect`, a name counts as complete after this long without a new address. */
const settleMs = 3000;

export class Seeds {
  readonly #id: PeerId;
  readonly #clock: Clock;
  readonly #options: SeedsOptions;
  /** These four maps are keyed by `addressKey`. */
  #addresses = new Map<string, PeerAddress>();
  readonly #learned = new Map<string, Contact & { readonly atMs: number }>();
  readonly #proposers = new Map<string, Contact>();
  readonly #lastPeerAt = new Map<string, PeerId>();
  /** The introductions of the peers that currently answer. */
  readonly #introductions = new Map<PeerId, Introduction>();
  /** Peers that had a ring when they last answered. */
  readonly #ringMembers = new Set<PeerId>();
  #grewAtMs = 0;
  #reportedHost: string | undefined;

  constructor(id: PeerId, clock: Clock, options: SeedsOptions) {
    this.#id = id;
    this.#clock = clock;
    this.#options = options;
    for (const address of options.storedAddresses) this.addProposer('', address);
  }

  /** True if this node may create a ring whose members the configuration does not spell out. */
  get needsDiscovery(): boolean {
    const { bootstrap, expectedNodes, seeds } = this.#options;
    return bootstrap && (expectedNodes > 0 || seeds.some(isDnsName));
  }

  get addresses(): readonly PeerAddress[] {
    return [...this.#addresses.values()];
  }

  /** Recomputes `addresses`, and returns those that were dropped. */
  update(): readonly PeerAddress[] {
    const nowMs = this.#clock.monotonicMs();
    for (const [name, { address, atMs }] of this.#learned) {
      if (nowMs - atMs > addressTtlMs && !this.#answersAt(address)) this.#learned.delete(name);
    }
    const before = this.#addresses;
    const all = [
      ...this.#options.seeds.flatMap(({ addresses }) => addresses),
      ...this.#discovered().map(({ address }) => address),
    ];
    this.#addresses = new Map(all.map((address) => [addressKey(address), address]));
    if (all.some((address) => !before.has(addressKey(address)))) this.#grewAtMs = nowMs;
    const dropped = [...before].filter(([name]) => !this.#addresses.has(name));
    for (const [name] of dropped) this.#lastPeerAt.delete(name);
    return dropped.map(([, address]) => address);
  }

  /** Adds a node that contacted this one, or that a peer reported. */
  learn({ id, address: reported, isRequired }: Contact): void {
    if (id === this.#id) {
      this.#reportedHost = reported.host;
      return;
    }
    const address = this.#workingAddress(id) ?? reported;
    const name = addressKey(address);
    this.#learned.set(name, {
      id,
      address,
      isRequired: isRequired || this.#learned.get(name)?.isRequired === true,
      atMs: this.#clock.monotonicMs(),
    });
  }

  /**
   * Records a node that proposed creating a ring with this node. Returns the addresses of all
   * proposers.
   */
  addProposer(id: PeerId, reported: PeerAddress): readonly PeerAddress[] {
    const address = this.#workingAddress(id) ?? reported;
    this.#proposers.set(addressKey(address), { id, address, isRequired: true });
    return [...this.#proposers.values()].map((proposer) => proposer.address);
  }

  /**
   * Returns the nodes to report to peers. Unresponsive nodes are omitted so that stale addresses
   * expire.
   */
  contacts(): readonly Contact[] {
    const answering = this.peers().flatMap((id) => {
      const address = this.#workingAddress(id);
      return address === undefined ? [] : [{ id, address, isRequired: this.#ringMembers.has(id) }];
    });
    return [...answering, ...this.#proposers.values()];
  }

  /** Records which node, possibly this node itself, was reached at an address. */
  connected(peer: PeerId, address: PeerAddress): void {
    const name = addressKey(address);
    this.#lastPeerAt.delete(name);
    this.#lastPeerAt.set(name, peer);
  }

  /**
   * Stores a peer's introduction. Returns true if it is new, or if its `bootstrap` or ring status
   * changed.
   */
  recordIntroduction(peer: PeerId, introduction: Introduction): boolean {
    const isNew = !hasSameStatus(this.#introductions.get(peer), introduction);
    this.#introductions.set(peer, introduction);
    if (introduction.ring === undefined) this.#ringMembers.delete(peer);
    else this.#ringMembers.add(peer);
    return isNew;
  }

  /**
   * Discards a peer's introduction. Its addresses are kept, because a second address stays idle
   * while the first is connected.
   */
  forget(peer: PeerId): void {
    this.#introductions.delete(peer);
  }

  has(peer: PeerId): boolean {
    return [...this.#lastPeerAt.values()].includes(peer);
  }

  /** Returns a node's host: a seed name that resolves only to that node, or else its IP address. */
  hostOf(peer: PeerId): string | undefined {
    const own = this.#options.seeds.find(({ addresses, isShared }) => {
      const nodes = this.#nodesAt(addresses);
      return !isShared && nodes.length === 1 && nodes[0] === peer;
    });
    return (own?.seed ?? this.#addressOf(peer))?.host;
  }

  /** This node's host as listed in the seeds, or else as its peers report it. */
  get ownHost(): string | undefined {
    return this.hostOf(this.#id) ?? this.#reportedHost;
  }

  /** Returns the distinct peers that have been reached. */
  peers(): readonly PeerId[] {
    return this.#nodesAt(this.addresses).filter((peer) => peer !== this.#id);
  }

  /**
   * Returns the other initial members of a new ring, each with its announced host or else the host
   * that was dialled.
   */
  members(): readonly Member[] {
    return this.peers().flatMap((id) => {
      const info = this.#introductions.get(id)?.info;
      if (info === undefined) return [];
      return [{ id, ...info, host: info.host || (this.hostOf(id) ?? '') }];
    });
  }

  hasOutdatedMember(): boolean {
    return this.peers().some((id) => this.#introductions.get(id)?.isOutdated === true);
  }

  /** The reasons why this node cannot create the ring yet. */
  missing(): readonly string[] {
    const { expectedNodes } = this.#options;
    const nodes = this.members().length + 1;
    const silentContacts = this.#discovered().filter(
      ({ id, address }) => !this.#answersAt(address) && this.#workingAddress(id) === undefined,
    );
    const silent = new Set([
      ...this.#options.seeds.flatMap((seed) => this.#silentNodes(seed)),
      ...silentContacts.map(({ address }) => noAnswer(address)),
    ]);
    const required = silentContacts.filter(({ isRequired }) => isRequired);
    // The majority rule keeps both sides of a network partition from reaching the expected number.
    const hasQuorum = expectedNodes > 0 && nodes >= expectedNodes && nodes > silent.size;
    return [
      ...this.addresses.flatMap((address) => this.#objection(address)),
      ...required.map(({ address }) => `${noAnswer(address)}, and it may have a ring`),
      ...(hasQuorum ? [] : silent),
      ...(nodes < expectedNodes ? [`bootstrap-expect: ${nodes} of ${expectedNodes} nodes`] : []),
      ...(this.#isSettling() ? ['the seed names may list more addresses'] : []),
    ];
  }

  #isSettling(): boolean {
    if (!this.needsDiscovery || this.#options.expectedNodes > 0) return false;
    return this.#clock.monotonicMs() - this.#grewAtMs < settleMs;
  }

  /**
   * Returns a message for each unresponsive node of a seed. A node need only answer in one address
   * family.
   */
  #silentNodes({ seed, addresses }: ResolvedSeed): readonly string[] {
    if (addresses.length === 0) return [`${addressKey(seed)}: name not resolved yet`];
    const listed = largerFamily(addresses);
    const answering = addresses.filter((address) => this.#answersAt(address));
    const count = Math.max(largerFamily(answering).length, this.#nodesAt(answering).length);
    const silent = listed.filter((address) => !this.#answersAt(address));
    return silent.slice(0, Math.max(0, listed.length - count)).map(noAnswer);
  }

  /**
   * Returns the reason, if any, why the peer at this address prevents this node from creating the
   * ring.
   */
  #objection(address: PeerAddress): readonly string[] {
    const name = addressKey(address);
    const peer = this.#lastPeerAt.get(name) ?? '';
    if (this.#ringMembers.has(peer)) return [`${name}: its offer of the ring`];
    const introduction = this.#introductions.get(peer);
    if (introduction === undefined) return [];
    if (!this.#options.bootstrap) {
      return introduction.bootstrap
        ? [`${name}: to create the ring`]
        : [`${name}: empty too, no bootstrap`];
    }
    return introduction.bootstrap && peer < this.#id ? [`${name}: to create the ring`] : [];
  }

  #discovered(): readonly Contact[] {
    return [...this.#proposers.values(), ...this.#learned.values()];
  }

  #nodesAt(addresses: readonly PeerAddress[]): readonly PeerId[] {
    return [...new Set(addresses.flatMap((at) => this.#lastPeerAt.get(addressKey(at)) ?? []))];
  }

  #answersAt(address: PeerAddress): boolean {
    const peer = this.#lastPeerAt.get(addressKey(address)) ?? '';
    return peer === this.#id || this.#introductions.has(peer);
  }

  #workingAddress(peer: PeerId): PeerAddress | undefined {
    return this.#introductions.has(peer) ? this.#addressOf(peer) : undefined;
  }

  /** The address at which the node was reached most recently. */
  #addressOf(peer: PeerId): PeerAddress | undefined {
    const [name = ''] = [...this.#lastPeerAt].findLast(([, other]) => other === peer) ?? [];
    return this.#addresses.get(name);
  }
}

function noAnswer(address: PeerAddress): string {
  return `${addressKey(address)}: no answer`;
}

/** Formats an address in the syntax that `parseAddresses` accepts. */
export const addressKey = formatPeerAddress;

/** Parses a list such as `host:port,[v6]:port`. Throws a `RangeError` if it is invalid. */
export function parseAddresses(text: string): readonly PeerAddress[] {
  return text
    .split(',')
    .filter((address) => address !== '')
    .map((address) => {
      const match = /^(?:\[([^\]]+)\]|([^:]+)):(\d{1,5})$/.exec(address);
      const port = Number(match?.[3]);
      if (match === null || port < 1 || port > 65_535) {
        throw new RangeError(`expected host:port, got '${address}'`);
      }
      return { host: match[1] ?? match[2] ?? '', port };
    });
}

function hasSameStatus(before: Introduction | undefined, now: Introduction): boolean {
  if (before === undefined || before.bootstrap !== now.bootstrap) return false;
  return (before.ring === undefined) === (now.ring === undefined);
}
