/**
 * An empty node among its seeds, until it has a ring. One with `bootstrap` founds when every other
 * seed has just answered that it is empty too; of several such nodes the smallest id does it. All
 * others wait for its offer. If a seed is in a ring already, this node asks it for admission until
 * a member offers the ring.
 *
 * With DNS names or `bootstrap-expect`, nodes may start from different lists, so they also exchange
 * the addresses they know. The founder's last round is then a proposal: each member stores the
 * proposer's address before it replies, and reports it to every later proposer, which must reach
 * that node first. Two proposers with a common member thus meet, and only one creates a ring.
 *
 * The founder decides by writing the ring to its own disk. Only then does it offer the ring to the
 * members, until all have it (`keeper.ts`), however often nodes crash. A node accepts an offer if
 * it is empty, is not founding a ring itself, and has no contradicting configuration; it answers
 * once the ring is on its disk.
 *
 * Invariant: a node belongs to one ring, the first one that it stored.
 */
import { emptyBytes } from '../../base/bytes.ts';
import { withoutPrefix } from '../../base/error-codes.ts';
import { RedisError } from '../../base/errors.ts';
import { Deferred, type Later } from '../../base/later.ts';
import type { System } from '../../base/runtime/ports.ts';
import { firstLayout } from '../../model/ring/claim.ts';
import type { Store } from '../../storage/engine/store.ts';
import type { Member } from '../gossip/member.ts';
import type { MemberFacts } from '../gossip/member-facts.ts';
import {
  isRefusedWith,
  type PeerAddress,
  PeerError,
  type PeerId,
  type Transport,
} from '../transport/transport.ts';
import { type DiscoveryReply, type DiscoveryRequest, unavailable } from './discovery-messages.ts';
import {
  checkAgainst,
  type Identity,
  IdentityError,
  type RingSettings,
  ringDirectives,
  ringKeyBytes,
} from './identity.ts';
import { type Introduction, type JoinRequest, ringTagOf } from './introduction.ts';
import type { Phase } from './introductions.ts';
import { type RingMembership, rememberRing, rememberSeeds } from './ring-rows.ts';
import { newestOf } from './ring-table.ts';
import { nameOfAddress, Seeds, type SeedsOptions } from './seeds.ts';

export interface GatheringOptions extends SeedsOptions {
  readonly nodeId: Buffer;
  readonly settings: RingSettings;
  readonly isGiven: (directive: string) => boolean;
  readonly transport: Pick<Transport, 'dial' | 'forget'>;
  facts(): MemberFacts;
  /** Name or id of the dead member whose place to take; empty: none. */
  readonly replace: string;
  /** Asks a peer for its introduction; settles after `heard`. */
  ask(peer: PeerId): Deferred<void>;
  discover(peer: PeerId, request: DiscoveryRequest): Deferred<DiscoveryReply>;
  /** Asks a member to admit this node. Fails with the member's reason, a RESP error text. */
  join(peer: PeerId, request: JoinRequest): Deferred<unknown>;
}

interface Choice {
  readonly tag: Buffer;
  readonly members: readonly PeerId[];
  readonly written: Deferred<RingMembership>;
}

export class Gathering implements Phase {
  /** Settles with the ring of this node, once that is on its disk. */
  readonly done = new Deferred<RingMembership>();
  readonly #store: Store;
  readonly #system: System;
  readonly #options: GatheringOptions;
  readonly #id: PeerId;
  readonly #seeds: Seeds;
  #asking = false;
  /** The ring being stored; from then on no other is accepted. */
  #chosen: Choice | undefined;
  /** The latest reason for a refusal. */
  #refused = '';

  constructor(store: Store, system: System, options: GatheringOptions) {
    this.#store = store;
    this.#system = system;
    this.#options = options;
    this.#id = options.nodeId.toString('hex');
    this.#seeds = new Seeds(this.#id, system.clock, options);
  }

  /** The addresses being dialled. */
  get addresses(): readonly PeerAddress[] {
    return this.#seeds.addresses;
  }

  /** Dials new addresses and drops expired ones. */
  updateAddresses(): void {
    if (this.#chosen !== undefined) return;
    const { transport } = this.#options;
    for (const address of this.#seeds.update()) transport.forget(address);
    for (const address of this.#seeds.addresses) transport.dial(address);
  }

  /** Asks all seeds again, because a seed that was empty may be in a ring by now. */
  refresh(): void {
    if (this.#asking || this.#chosen !== undefined) return;
    const peers = this.#seeds.peers();
    const isProposal = this.#mayFound();
    const available = new Set<PeerId>();
    let open = peers.length;
    const finish = (): void => {
      this.#asking = false;
      if (!this.#mayFound() || (this.#seeds.needsDiscovery && !isProposal)) return;
      if (this.#seeds.members().every(({ id }) => available.has(id))) this.#found();
    };
    this.#asking = true;
    if (open === 0) finish();
    for (const peer of peers) {
      const answered = (isAvailable: boolean): void => {
        if (isAvailable) available.add(peer);
        open -= 1;
        if (open === 0) finish();
      };
      this.#poll(peer, isProposal).listen(answered, () => {
        this.#seeds.forget(peer);
        answered(false);
      });
    }
  }

  /** Resolves to false if the peer cannot be a founding member at the moment. */
  #poll(peer: PeerId, isProposal: boolean): Deferred<boolean> {
    return this.#options.ask(peer).then((): Later<boolean> => {
      if (!this.#seeds.needsDiscovery) return true;
      const { host, peerPort: port } = this.#options.facts();
      return this.#options.discover(peer, { isProposal, address: { host, port } }).then((reply) => {
        for (const contact of reply.contacts) this.#seeds.learn(contact);
        this.updateAddresses();
        return reply.isAvailable;
      });
    });
  }

  discover(from: PeerId, { isProposal, address }: DiscoveryRequest): Later<DiscoveryReply> {
    if (this.#chosen !== undefined) return unavailable;
    const sender = { id: from, address, isRequired: false };
    this.#seeds.learn(sender);
    this.updateAddresses();
    const reply = { isAvailable: true, contacts: [sender, ...this.#seeds.contacts()] };
    if (!isProposal) return reply;
    const proposers = this.#seeds.addProposer(from, address).map(nameOfAddress);
    return rememberSeeds(this.#store, proposers, this.#system).then(
      () => reply,
      () => unavailable,
    );
  }

  connected(peer: PeerId, address: PeerAddress): void {
    this.#seeds.connected(peer, address);
    // An earlier introduction over the peer's own link must not make the next one look old.
    this.#seeds.forget(peer);
  }

  contacted(peer: PeerId, { ring }: Introduction, address: PeerAddress): void {
    if (!this.#seeds.needsDiscovery) return;
    this.#seeds.learn({ id: peer, address, isRequired: ring !== undefined });
    this.updateAddresses();
  }

  /** What is missing, for the log. */
  waitingFor(): readonly string[] {
    const missing = this.#seeds.missing();
    return this.#refused === '' ? missing : [...missing, this.#refused];
  }

  introduction(to: PeerId, address?: PeerAddress): Introduction {
    const { bootstrap } = this.#options;
    const chosen = this.#chosen;
    const ring = chosen && {
      tag: chosen.tag,
      listsYou: chosen.members.includes(to),
      removedYou: false,
    };
    const yourHost = (address && this.#seeds.hostOf(to)) ?? '';
    return { facts: this.#options.facts(), bootstrap, ring, foundAt: '', yourHost };
  }

  heard(peer: PeerId, introduction: Introduction): void {
    const isNews = this.#seeds.note(peer, introduction);
    const { ring } = introduction;
    if (ring?.removedYou === true) {
      this.done.fail(new IdentityError('this node was removed from its ring: start it empty'));
      return;
    }
    if (ring !== undefined && !ring.listsYou && this.#seeds.has(peer)) {
      this.#join(peer);
      return;
    }
    if (isNews && this.#mayFound()) this.refresh();
  }

  gone(peer: PeerId): void {
    this.#seeds.forget(peer);
  }

  ownAddress(address: PeerAddress): void {
    this.#seeds.connected(this.#id, address);
    if (this.#mayFound()) this.refresh();
  }

  offered(from: PeerId, offer: RingMembership): Later<Buffer> {
    const tag = ringTagOf(offer.identity.ringKey, this.#system.hashes);
    if (this.#chosen !== undefined && !this.#chosen.tag.equals(tag)) {
      throw new RedisError('ERR this node belongs to another ring');
    }
    this.#refuseFaulty(offer, from);
    return this.#choose(offer, tag).then(() => emptyBytes);
  }

  joins(): Later<Buffer> {
    throw new RedisError('BUSY this node has no ring yet');
  }

  /** An error in this node's configuration ends the waiting; a reason that may pass does not. */
  #join(peer: PeerId): void {
    if (this.#chosen !== undefined) return;
    const { settings, isGiven, replace } = this.#options;
    const given = ringDirectives.filter((name) => isGiven(name));
    const facts = this.#options.facts();
    const request = { id: this.#id, facts, settings, given, replace, knowsCollections: true };
    const admitted = (): void => {
      this.#refused = '';
    };
    this.#options.join(peer, request).listen(admitted, (error) => {
      if (!(error instanceof PeerError) || error.code !== 'refused') return;
      const reason = withoutPrefix(error.message);
      if (isRefusedWith(error, 'generic')) this.done.fail(new IdentityError(reason));
      else this.#complain('the ring does not let this node in yet', reason, peer);
    });
  }

  /** Refuses the offer with a text that appears in both logs. */
  #refuseFaulty(offer: RingMembership, from: PeerId): void {
    try {
      const fault = this.#faultOf(offer, from);
      if (fault !== undefined) throw new IdentityError(fault);
      checkAgainst(offer.identity, this.#options.settings, this.#options.isGiven);
    } catch (error) {
      if (!(error instanceof IdentityError)) throw error;
      const { message: reason } = error;
      this.#complain('the offer of a ring was refused', reason, from);
      throw new RedisError(`ERR ${reason}`);
    }
  }

  /** Logs a reason once, because offers come every second. */
  #complain(message: string, reason: string, from: PeerId): void {
    if (this.#refused === reason) return;
    this.#refused = reason;
    this.#system.log.warning(message, { reason, from });
  }

  #faultOf({ identity, ring }: RingMembership, from: PeerId): string | undefined {
    const layout = newestOf(ring);
    if (!identity.nodeId.equals(this.#options.nodeId)) return 'the offer is for another node';
    if (!layout.members.includes(this.#id)) return 'the ring does not list this node';
    if (!layout.members.includes(from)) return 'the ring does not list the node that offers it';
    if (layout.partitions !== identity.partitions) return 'the layout has other partitions';
    const n = Math.min(identity.n, layout.members.length);
    if (layout.n !== n) return 'the layout has another N';
    return layout.removed.includes(this.#id) ? 'the ring has given this node up' : undefined;
  }

  #mayFound(): boolean {
    return (
      this.#options.bootstrap && this.#chosen === undefined && this.#seeds.missing().length === 0
    );
  }

  #found(): void {
    const { random, hashes, log } = this.#system;
    const { settings, nodeId, expectedNodes } = this.#options;
    const ringKey = random.bytes(ringKeyBytes);
    const identity: Identity = { ...settings, nodeId, ringKey };
    const { host: announced, ...facts } = this.#options.facts();
    const host = announced || (this.#seeds.ownHost ?? '127.0.0.1');
    const candidates: Member[] = [{ id: this.#id, host, ...facts }, ...this.#seeds.members()];
    if (candidates.length === 1 && this.#seeds.needsDiscovery && expectedNodes === 0) {
      log.warning('the seed names list only this node; set bootstrap-expect to wait for others');
    }
    const layout = firstLayout(candidates, settings.partitions, settings.n);
    const byId = new Map(candidates.map((member) => [member.id, member]));
    const members = layout.members.flatMap((id) => byId.get(id) ?? []);
    const ring = { layouts: [layout], reading: layout.version, pending: [], members };
    this.#choose({ identity, ring }, ringTagOf(ringKey, hashes)).listen(
      () => log.notice('founded a ring', { ...settings, members: members.length, id: this.#id }),
      () => undefined,
    );
  }

  /** The only place where this node enters a ring. */
  #choose(offer: RingMembership, tag: Buffer): Deferred<RingMembership> {
    if (this.#chosen !== undefined) return this.#chosen.written;
    const written = rememberRing(this.#store, offer, this.#system).then(() => offer);
    this.#chosen = { tag, members: newestOf(offer.ring).members, written };
    this.done.follow(() => written);
    return written;
  }
}
