/**
 * The startup phase in which an empty node contacts its seeds until it has a ring. A node with
 * `bootstrap` creates the ring once all other seeds have just confirmed that they are empty too. If
 * several nodes have `bootstrap`, the lowest ID does so and the rest wait for its offer. If a seed
 * already has a ring, this node asks to join until a member offers it that ring.
 *
 * With DNS names or `bootstrap-expect`, nodes may start from different lists, so they also exchange
 * the addresses they know. The creator's last round is then a proposal: each member stores the
 * proposer's address before it replies, and reports it to every later proposer, which must reach
 * that node first. Two proposers with a common member thus meet, and only one creates a ring.
 *
 * The creator commits by writing the ring to its own disk. Only then does it offer the ring,
 * retrying across crashes until all members have it (`keeper.ts`). A node accepts an offer if it is
 * empty, is not creating a ring itself and has no conflicting configuration. It replies once the
 * ring is on its disk.
 *
 * Invariant: a node belongs only to the first ring that it stored.
 */
import { emptyBytes } from '../../base/bytes.ts';
import { withoutPrefix } from '../../base/error-codes.ts';
import { RedisError } from '../../base/errors.ts';
import { Deferred, type MaybePromise } from '../../base/later.ts';
import type { System } from '../../base/runtime/ports.ts';
import { createInitialLayout } from '../../model/ring/claim.ts';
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
  /** Name or ID of the dead member to replace, or an empty string. */
  readonly replace: string;
  /**
   * Exchanges introductions with a peer. Resolves after `onIntroduction` has processed the reply.
   */
  ask(peer: PeerId): Deferred<void>;
  discover(peer: PeerId, request: DiscoveryRequest): Deferred<DiscoveryReply>;
  /** Asks a member to admit this node. Rejects with the member's RESP error if it refuses. */
  join(peer: PeerId, request: JoinRequest): Deferred<unknown>;
}

interface Choice {
  readonly tag: Buffer;
  readonly members: readonly PeerId[];
  readonly written: Deferred<RingMembership>;
}

export class Gathering implements Phase {
  /** Resolves with this node's ring once it is persisted. */
  readonly done = new Deferred<RingMembership>();
  readonly #store: Store;
  readonly #system: System;
  readonly #options: GatheringOptions;
  readonly #id: PeerId;
  readonly #seeds: Seeds;
  #asking = false;
  /** The ring being persisted. Once this is set, no other ring is accepted. */
  #chosen: Choice | undefined;
  /** The reason why the most recent join request or offer was rejected. */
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

  /** Polls all seeds again, because a seed that was empty may have joined a ring since. */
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

  /** Resolves to false if the peer cannot currently be an initial member of a new ring. */
  #poll(peer: PeerId, isProposal: boolean): Deferred<boolean> {
    return this.#options.ask(peer).then((): MaybePromise<boolean> => {
      if (!this.#seeds.needsDiscovery) return true;
      const { host, peerPort: port } = this.#options.facts();
      return this.#options.discover(peer, { isProposal, address: { host, port } }).then((reply) => {
        for (const contact of reply.contacts) this.#seeds.learn(contact);
        this.updateAddresses();
        return reply.isAvailable;
      });
    });
  }

  discover(from: PeerId, { isProposal, address }: DiscoveryRequest): MaybePromise<DiscoveryReply> {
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
    // Discard any introduction received over the peer's own link, so that the next one counts as
    // new.
    this.#seeds.forget(peer);
  }

  contacted(peer: PeerId, { ring }: Introduction, address: PeerAddress): void {
    if (!this.#seeds.needsDiscovery) return;
    this.#seeds.learn({ id: peer, address, isRequired: ring !== undefined });
    this.updateAddresses();
  }

  /** Lists the conditions that this node is still waiting for, for logging. */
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
      this.done.reject(
        new IdentityError(
          'this node was removed from its ring: restart it with an empty data directory',
        ),
      );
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

  offered(from: PeerId, offer: RingMembership): MaybePromise<Buffer> {
    const tag = ringTagOf(offer.identity.ringKey, this.#system.hashes);
    if (this.#chosen !== undefined && !this.#chosen.tag.equals(tag)) {
      throw new RedisError('ERR this node belongs to another ring');
    }
    this.#refuseFaulty(offer, from);
    return this.#choose(offer, tag).then(() => emptyBytes);
  }

  joins(): MaybePromise<Buffer> {
    throw new RedisError('BUSY this node has no ring yet');
  }

  /**
   * Asks a member for admission. A configuration error aborts startup, while transient errors are
   * retried.
   */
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
      if (isRefusedWith(error, 'generic')) this.done.reject(new IdentityError(reason));
      else this.#complain('the ring cannot admit this node yet', reason, peer);
    });
  }

  /** Throws if the offer is invalid. Both nodes log the reason. */
  #refuseFaulty(offer: RingMembership, from: PeerId): void {
    try {
      const fault = this.#faultOf(offer, from);
      if (fault !== undefined) throw new IdentityError(fault);
      checkAgainst(offer.identity, this.#options.settings, this.#options.isGiven);
    } catch (error) {
      if (!(error instanceof IdentityError)) throw error;
      const { message: reason } = error;
      this.#complain('rejected an offer to join a ring', reason, from);
      throw new RedisError(`ERR ${reason}`);
    }
  }

  /** Logs a reason only when it changes, because offers are repeated every second. */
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
    if (layout.partitions !== identity.partitions)
      return 'the layout has a different number of partitions';
    const n = Math.min(identity.n, layout.members.length);
    if (layout.n !== n) return 'the layout has a different replication factor N';
    return layout.removed.includes(this.#id) ? 'this node was removed from the ring' : undefined;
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
    const layout = createInitialLayout(candidates, settings.partitions, settings.n);
    const byId = new Map(candidates.map((member) => [member.id, member]));
    const members = layout.members.flatMap((id) => byId.get(id) ?? []);
    const ring = { layouts: [layout], reading: layout.version, pending: [], members };
    this.#choose({ identity, ring }, ringTagOf(ringKey, hashes)).listen(
      () => log.notice('founded a ring', { ...settings, members: members.length, id: this.#id }),
      () => undefined,
    );
  }

  /** Commits to a ring and persists it. Both creating and joining go through this method. */
  #choose(offer: RingMembership, tag: Buffer): Deferred<RingMembership> {
    if (this.#chosen !== undefined) return this.#chosen.written;
    const written = rememberRing(this.#store, offer, this.#system).then(() => offer);
    this.#chosen = { tag, members: newestOf(offer.ring).members, written };
    this.done.resolveWith(() => written);
    return written;
  }
}
