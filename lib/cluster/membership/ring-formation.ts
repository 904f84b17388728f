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
 * retrying across crashes until all members have it (`member-connector.ts`). A node accepts an offer if it is
 * empty, is not creating a ring itself and has no conflicting configuration. It replies once the
 * ring is on its disk.
 *
 * Invariant: a node belongs only to the first ring that it stored.
 */

import { emptyBytes } from '../../base/bytes.ts';
import { withoutPrefix } from '../../base/error-codes.ts';
import { RedisError } from '../../base/errors.ts';
import { Deferred, type MaybePromise, noop } from '../../base/maybe-promise.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import { createInitialLayout } from '../../model/ring/claim.ts';
import type { Store } from '../../storage/engine/store.ts';
import type { Member } from '../gossip/member.ts';
import type { MemberInfo } from '../gossip/member-info.ts';
import { outdatedPeerText } from '../transport/peer-protocol.ts';
import {
  isRefusedWith,
  type PeerAddress,
  PeerError,
  type PeerId,
  type Transport,
} from '../transport/transport.ts';
import {
  type DiscoveryReply,
  type DiscoveryRequest,
  unavailableDiscoveryReply,
} from './discovery-messages.ts';
import {
  checkRingSettings,
  createIdentity,
  type Identity,
  IdentityError,
  type RingOrigin,
  type RingSettings,
  ringKeyBytes,
} from './identity.ts';
import {
  directivesToCheck,
  type Introduction,
  type JoinRequest,
  ringTagOf,
} from './introduction.ts';
import type { MembershipPhase } from './introductions.ts';
import { type RingMembership, saveRing, saveSeeds } from './ring-rows.ts';
import { newestLayoutOf } from './ring-table.ts';
import { addressKey, Seeds, type SeedsOptions } from './seeds.ts';

export interface RingFormationOptions extends SeedsOptions {
  readonly nodeId: Buffer;
  readonly settings: RingSettings;
  readonly isGiven: (directive: string) => boolean;
  readonly transport: Pick<Transport, 'dial' | 'stopDialling'>;
  info(): MemberInfo;
  /** Fetches the ring key and settings from `region-seeds`. If set, ring creation waits for it. */
  readonly fetchOrigin?: (() => Promise<RingOrigin>) | undefined;
  /** Name or ID of the dead member to replace, or an empty string. */
  readonly replace: string;
  /**
   * Exchanges introductions with a peer. Resolves after `onIntroduction` has processed the reply.
   */
  introduce(peer: PeerId): Deferred<unknown>;
  discover(peer: PeerId, request: DiscoveryRequest): Deferred<DiscoveryReply>;
  /** Asks a member to admit this node. Rejects with the member's RESP error if it refuses. */
  join(peer: PeerId, request: JoinRequest): Deferred<unknown>;
}

interface Choice {
  readonly tag: Buffer;
  readonly members: readonly PeerId[];
  readonly written: Deferred<RingMembership>;
}

export class RingFormation implements MembershipPhase {
  /** Resolves with this node's ring once it is persisted. */
  readonly done = new Deferred<RingMembership>();
  readonly #store: Store;
  readonly #system: System;
  readonly #options: RingFormationOptions;
  readonly #id: PeerId;
  readonly #seeds: Seeds;
  #isPolling = false;
  #origin: RingOrigin | 'awaited' | undefined;
  /** The ring being persisted. Once this is set, no other ring is accepted. */
  #chosen: Choice | undefined;
  /** The reason why the most recent join request or offer was rejected. */
  #lastRejection = '';

  constructor(store: Store, system: System, options: RingFormationOptions) {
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
    for (const address of this.#seeds.update()) transport.stopDialling(address);
    for (const address of this.#seeds.addresses) transport.dial(address);
  }

  /** Polls all seeds again, because a seed that was empty may have joined a ring since. */
  refresh(): void {
    if (this.#isPolling || this.#chosen !== undefined) return;
    const peers = this.#seeds.peers();
    const isProposal = this.#canCreateRing();
    const available = new Set<PeerId>();
    let pending = peers.length;
    const finish = (): void => {
      this.#isPolling = false;
      if (!this.#canCreateRing() || (this.#seeds.needsDiscovery && !isProposal)) return;
      if (this.#seeds.members().every(({ id }) => available.has(id))) this.#createRing();
    };
    this.#isPolling = true;
    if (pending === 0) finish();
    for (const peer of peers) {
      const onReply = (isAvailable: boolean): void => {
        if (isAvailable) available.add(peer);
        pending -= 1;
        if (pending === 0) finish();
      };
      this.#poll(peer, isProposal).listen(onReply, () => {
        this.#seeds.forget(peer);
        onReply(false);
      });
    }
  }

  /** Resolves to false if the peer cannot currently be an initial member of a new ring. */
  #poll(peer: PeerId, isProposal: boolean): Deferred<boolean> {
    return this.#options.introduce(peer).then((): MaybePromise<boolean> => {
      if (!this.#seeds.needsDiscovery) return true;
      const { host, peerPort: port } = this.#options.info();
      return this.#options.discover(peer, { isProposal, address: { host, port } }).then((reply) => {
        for (const contact of reply.contacts) this.#seeds.learn(contact);
        this.updateAddresses();
        return reply.isAvailable;
      });
    });
  }

  discover(from: PeerId, { isProposal, address }: DiscoveryRequest): MaybePromise<DiscoveryReply> {
    if (this.#chosen !== undefined) return unavailableDiscoveryReply;
    const sender = { id: from, address, isRequired: false };
    this.#seeds.learn(sender);
    this.updateAddresses();
    const reply = { isAvailable: true, contacts: [sender, ...this.#seeds.contacts()] };
    if (!isProposal) return reply;
    const proposers = this.#seeds.addProposer(from, address).map(addressKey);
    return saveSeeds(this.#store, proposers, this.#system).then(
      () => reply,
      () => unavailableDiscoveryReply,
    );
  }

  onConnected(peer: PeerId, address: PeerAddress): void {
    this.#seeds.connected(peer, address);
    // Discard any introduction received over the peer's own link, so that the next one counts as
    // new.
    this.#seeds.forget(peer);
  }

  onContacted(peer: PeerId, { ring }: Introduction, address: PeerAddress): void {
    if (!this.#seeds.needsDiscovery) return;
    this.#seeds.learn({ id: peer, address, isRequired: ring !== undefined });
    this.updateAddresses();
  }

  /** Lists the conditions that this node is still waiting for, for logging. */
  waitingFor(): readonly string[] {
    const missing = this.#seeds.missing();
    const region = this.#origin === 'awaited' ? ["an answer from 'region-seeds'"] : [];
    return [...missing, ...region, ...(this.#lastRejection === '' ? [] : [this.#lastRejection])];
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
    return { info: this.#options.info(), bootstrap, ring, expectedMember: '', yourHost };
  }

  onIntroduction(peer: PeerId, introduction: Introduction): void {
    const isNew = this.#seeds.recordIntroduction(peer, introduction);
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
      this.#join(peer, introduction);
      return;
    }
    if (isNew && this.#canCreateRing()) this.refresh();
  }

  onDisconnected(peer: PeerId): void {
    this.#seeds.forget(peer);
  }

  /** An outdated seed aborts startup. A node that merely connects to this one does not. */
  onOutdated(_peer: PeerId, dialled: string | undefined): void {
    if (dialled === undefined || this.#chosen !== undefined) return;
    this.done.reject(new IdentityError(`the seed at ${dialled} ${outdatedPeerText}`));
  }

  onOwnAddress(address: PeerAddress): void {
    this.#seeds.connected(this.#id, address);
    if (this.#canCreateRing()) this.refresh();
  }

  handleOffer(from: PeerId, offer: RingMembership): MaybePromise<Buffer> {
    const tag = ringTagOf(offer.identity.ringKey, this.#system.hashes);
    if (this.#chosen !== undefined && !this.#chosen.tag.equals(tag)) {
      throw new RedisError('ERR this node belongs to another ring');
    }
    this.#validateOffer(offer, from);
    return this.#choose(offer, tag).then(() => emptyBytes);
  }

  handleJoin(): MaybePromise<Buffer> {
    throw new RedisError('BUSY this node has no ring yet');
  }

  /**
   * Asks a member for admission. A configuration error aborts startup, while transient errors are
   * retried.
   */
  #join(peer: PeerId, introduction: Introduction): void {
    if (this.#chosen !== undefined) return;
    const { settings, isGiven, replace } = this.#options;
    let given: readonly string[];
    try {
      given = directivesToCheck(introduction, settings, isGiven);
    } catch (error) {
      this.done.reject(error);
      return;
    }
    const info = this.#options.info();
    const request = { id: this.#id, info, settings, given, replace };
    const admitted = (): void => {
      this.#lastRejection = '';
    };
    this.#options.join(peer, request).listen(admitted, (error) => {
      if (!(error instanceof PeerError) || error.code !== 'refused') return;
      const reason = withoutPrefix(error.message);
      if (isRefusedWith(error, 'generic')) this.done.reject(new IdentityError(reason));
      else this.#warnOnce('the ring cannot admit this node yet', reason, peer);
    });
  }

  /** Throws if the offer is invalid. Both nodes log the reason. */
  #validateOffer(offer: RingMembership, from: PeerId): void {
    try {
      const problem = this.#findOfferProblem(offer, from);
      if (problem !== undefined) throw new IdentityError(problem);
      checkRingSettings(offer.identity, this.#options.settings, this.#options.isGiven);
    } catch (error) {
      if (!(error instanceof IdentityError)) throw error;
      const { message: reason } = error;
      this.#warnOnce('rejected an offer to join a ring', reason, from);
      throw new RedisError(`ERR ${reason}`);
    }
  }

  /** Logs a reason only when it changes, because offers are repeated every second. */
  #warnOnce(message: string, reason: string, from: PeerId): void {
    if (this.#lastRejection === reason) return;
    this.#lastRejection = reason;
    this.#system.log.warning(message, { reason, from });
  }

  #findOfferProblem({ identity, ring }: RingMembership, from: PeerId): string | undefined {
    const layout = newestLayoutOf(ring);
    if (!identity.nodeId.equals(this.#options.nodeId)) return 'the offer is for another node';
    if (!layout.members.includes(this.#id)) return 'the ring does not list this node';
    if (!layout.members.includes(from)) return 'the ring does not list the node that offers it';
    if (layout.partitions !== identity.partitions)
      return 'the layout has a different number of partitions';
    const n = Math.min(identity.n, layout.members.length);
    if (layout.n !== n) return 'the layout has a different replication factor N';
    return layout.removed.includes(this.#id) ? 'this node was removed from the ring' : undefined;
  }

  #canCreateRing(): boolean {
    return (
      this.#options.bootstrap && this.#chosen === undefined && this.#seeds.missing().length === 0
    );
  }

  #createRing(): void {
    const { hashes, log } = this.#system;
    const { nodeId, expectedNodes } = this.#options;
    const settings = this.#settingsForMembers();
    if (settings === undefined) return;
    const identity = this.#createIdentity({ ...settings, nodeId });
    if (identity === undefined) return;
    const { host: announced, ...info } = this.#options.info();
    const host = announced || (this.#seeds.ownHost ?? '127.0.0.1');
    const candidates: Member[] = [{ id: this.#id, host, ...info }, ...this.#seeds.members()];
    if (candidates.length === 1 && this.#seeds.needsDiscovery && expectedNodes === 0) {
      log.warning('the seed names list only this node; set bootstrap-expect to wait for others');
    }
    const layout = createInitialLayout(candidates, settings.partitions, settings.n);
    const byId = new Map(candidates.map((member) => [member.id, member]));
    const members = layout.members.flatMap((id) => byId.get(id) ?? []);
    const ring = { layouts: [layout], reading: layout.version, pending: [], members };
    this.#choose({ identity, ring }, ringTagOf(identity.ringKey, hashes)).listen(
      () => log.notice('founded a ring', { ...settings, members: members.length, id: this.#id }),
      () => undefined,
    );
  }

  /** Returns undefined while the other region has not answered. The next poll then tries again. */
  #createIdentity(own: RingSettings & Pick<Identity, 'nodeId'>): Identity | undefined {
    const { fetchOrigin, isGiven } = this.#options;
    if (fetchOrigin !== undefined && this.#origin === undefined) {
      this.#origin = 'awaited';
      fetchOrigin().then((origin) => {
        this.#origin = origin;
        this.refresh();
      }, noop);
    }
    if (this.#origin === 'awaited') return undefined;
    try {
      const origin = this.#origin ?? { ringKey: this.#system.random.bytes(ringKeyBytes) };
      return createIdentity(own, origin, isGiven);
    } catch (error) {
      this.done.reject(error);
      return undefined;
    }
  }

  /** A ring with a member that runs 0.3.0 can have no colocated prefixes, so it lacks the default ones. */
  #settingsForMembers(): RingSettings | undefined {
    const { isGiven, settings } = this.#options;
    if (!this.#seeds.hasOutdatedMember() || settings.colocatedPrefixes === '') return settings;
    if (!isGiven('colocated-prefixes')) return { ...settings, colocatedPrefixes: '' };
    this.done.reject(new IdentityError('colocated-prefixes is set, but a seed runs version 0.3.0'));
    return undefined;
  }

  /** Commits to a ring and persists it. Both creating and joining go through this method. */
  #choose(offer: RingMembership, tag: Buffer): Deferred<RingMembership> {
    if (this.#chosen !== undefined) return this.#chosen.written;
    const written = saveRing(this.#store, offer, this.#system).then(() => offer);
    this.#chosen = { tag, members: newestLayoutOf(offer.ring).members, written };
    this.done.resolveWith(() => written);
    return written;
  }
}
