/**
 * Exchanges introductions (name, address and ring) whenever this node connects to a peer. Incoming
 * membership messages are dispatched to the node's current phase.
 */

import { assert } from '../../base/assert.ts';
import { CodecError } from '../../base/byte-reader.ts';
import { RedisError } from '../../base/errors.ts';
import { andThen, type Deferred, type MaybePromise, noop } from '../../base/maybe-promise.ts';
import { type System, sleepFor } from '../../base/runtime/interfaces.ts';
import { peerKinds } from '../transport/peer-messages.ts';
import { outdatedPeerText } from '../transport/peer-protocol.ts';
import {
  type PeerAddress,
  PeerError,
  type PeerId,
  type Transport,
} from '../transport/transport.ts';
import {
  type DiscoveryReply,
  type DiscoveryRequest,
  decodeDiscoveryReply,
  decodeDiscoveryRequest,
  encodeDiscoveryReply,
  encodeDiscoveryRequest,
  unavailableDiscoveryReply,
} from './discovery-messages.ts';
import { IdentityError } from './identity.ts';
import {
  decodeIntroduction,
  decodeJoinRequest,
  decodeRingOffer,
  encodeIntroduction,
  type Introduction,
  type JoinRequest,
} from './introduction.ts';
import type { RingMembership } from './ring-rows.ts';
import { addressKey } from './seeds.ts';

/**
 * Handles membership messages, either while the node waits for a ring (`ring-formation.ts`) or once it
 * has one (`member-connector.ts`).
 */
export interface MembershipPhase {
  /** Builds this node's introduction. `address` is set if this node dialled the peer. */
  introduction(to: PeerId, address?: PeerAddress): Introduction;
  onIntroduction(peer: PeerId, introduction: Introduction, address: PeerAddress | undefined): void;
  /** Called when dialling `address` has reached this peer. */
  onConnected?(peer: PeerId, address: PeerAddress): void;
  /** Called when a peer that listens at `address` introduces itself over an inbound link. */
  onContacted?(peer: PeerId, introduction: Introduction, address: PeerAddress): void;
  discover?(from: PeerId, request: DiscoveryRequest): MaybePromise<DiscoveryReply>;
  onDisconnected(peer: PeerId): void;
  /** See `Transport.onOutdated`. */
  onOutdated(peer: PeerId, dialled: string | undefined): void;
  onOwnAddress(address: PeerAddress): void;
  handleOffer(from: PeerId, offer: RingMembership): MaybePromise<Buffer>;
  /**
   * Handles a join request. `fromHost` is the host of the sender: the joining node, or a member
   * that forwarded its request.
   */
  handleJoin(request: JoinRequest, from: PeerId, fromHost: string): MaybePromise<Buffer>;
}

const introductionTimeoutMs = 1000;
/** The peer may sync its disk before it answers. */
const discoverTimeoutMs = 5000;
const findTimeoutMs = 3000;
const findPeriodMs = 20;

export class Introductions {
  readonly #transport: Transport;
  #phase: MembershipPhase | undefined;
  /** Connected peers and the address at which each was dialled. */
  readonly #connected = new Map<PeerId, PeerAddress>();
  /** Dialled addresses at which a node of an outdated release has answered. */
  readonly #outdatedAddresses = new Set<string>();

  constructor(transport: Transport) {
    this.#transport = transport;
  }

  /** Starts a phase, and asks all connected peers to introduce themselves again. */
  enter(phase: MembershipPhase): void {
    this.#phase = phase;
    for (const peer of this.#connected.keys()) this.exchange(peer).listen(noop, noop);
  }

  /**
   * Registers the handlers. Call it after entering the first phase and before starting the
   * transport.
   */
  listen(): void {
    this.#transport.handle(peerKinds.discover, ({ from, fromHost, body }) => {
      const { isProposal, address } = decodeOrReject(() => decodeDiscoveryRequest(body));
      const request = { isProposal, address: senderAddress(address, fromHost) };
      return andThen(
        this.#current.discover?.(from, request) ?? unavailableDiscoveryReply,
        encodeDiscoveryReply,
      );
    });
    this.#transport.handle(peerKinds.introduce, ({ from, fromHost, body }) => {
      const introduction = decodeOrReject(() => decodeIntroduction(body));
      const { host, peerPort: port } = introduction.info;
      this.#current.onContacted?.(from, introduction, senderAddress({ host, port }, fromHost));
      this.#current.onIntroduction(from, introduction, undefined);
      return encodeIntroduction(this.#current.introduction(from));
    });
    this.#transport.handle(peerKinds.offerRing, ({ from, body }) =>
      this.#current.handleOffer(
        from,
        decodeOrReject(() => decodeRingOffer(Buffer.from(body))),
      ),
    );
    this.#transport.handle(peerKinds.joinRing, ({ from, fromHost, body }) =>
      this.#current.handleJoin(
        decodeOrReject(() => decodeJoinRequest(body)),
        from,
        fromHost,
      ),
    );
    this.#transport.onConnected((peer, address) => {
      this.#connected.set(peer, address);
      this.#current.onConnected?.(peer, address);
      this.#introduce(peer);
    });
    this.#transport.onDisconnected((peer) => {
      this.#connected.delete(peer);
      this.#current.onDisconnected(peer);
    });
    this.#transport.onOutdated((peer, dialled) => {
      if (dialled !== undefined) this.#outdatedAddresses.add(dialled);
      this.#current.onOutdated(peer, dialled);
    });
    this.#transport.onOwnAddress((address) => this.#current.onOwnAddress(address));
  }

  /** Retries the introduction until the peer replies or disconnects. */
  #introduce(peer: PeerId): void {
    this.exchange(peer).listen(noop, (error) => {
      const timedOut = error instanceof PeerError && error.code === 'timeout';
      if (timedOut && this.#connected.has(peer)) this.#introduce(peer);
    });
  }

  /**
   * Exchanges introductions with the peer. Resolves once the current phase has processed the reply.
   */
  exchange(peer: PeerId): Deferred<Introduction> {
    const body = encodeIntroduction(this.#current.introduction(peer, this.#connected.get(peer)));
    return this.#transport
      .call(peer, peerKinds.introduce, body, introductionTimeoutMs)
      .then((reply) => {
        const introduction = decodeIntroduction(reply);
        this.#current.onIntroduction(peer, introduction, this.#connected.get(peer));
        return introduction;
      });
  }

  discover(peer: PeerId, request: DiscoveryRequest): Deferred<DiscoveryReply> {
    const body = encodeDiscoveryRequest(request);
    return this.#transport
      .call(peer, peerKinds.discover, body, discoverTimeoutMs)
      .then(decodeDiscoveryReply);
  }

  /**
   * Dials an address and returns the peer's ID, or undefined if no node with this `cluster-name`
   * answers in time. Throws a `RedisError` if the node's release is too old.
   */
  async find(address: PeerAddress, { timers, clock }: System): Promise<PeerId | undefined> {
    const name = addressKey(address);
    const endAtMs = clock.monotonicMs() + findTimeoutMs;
    this.#outdatedAddresses.delete(name);
    this.#transport.dial(address);
    for (;;) {
      for (const [peer, dialled] of this.#connected) {
        if (addressKey(dialled) === name) return peer;
      }
      if (this.#outdatedAddresses.has(name)) {
        this.#transport.stopDialling(address);
        throw new RedisError(`ERR the node at ${name} ${outdatedPeerText}`);
      }
      if (clock.monotonicMs() >= endAtMs) {
        this.#transport.stopDialling(address);
        return undefined;
      }
      await sleepFor(timers, findPeriodMs);
    }
  }

  get #current(): MembershipPhase {
    assert(this.#phase !== undefined, 'a phase must have been entered');
    return this.#phase;
  }
}

/** A node that listens on all interfaces announces no host. */
function senderAddress({ host, port }: PeerAddress, fromHost: string): PeerAddress {
  return { host: host || fromHost.replace(/^::ffff:/, ''), port };
}

/** Decodes a peer's message. Malformed input becomes an error reply rather than a local failure. */
function decodeOrReject<T>(decode: () => T): T {
  try {
    return decode();
  } catch (error) {
    const isMalformed = error instanceof CodecError || error instanceof IdentityError;
    throw isMalformed ? new RedisError(`ERR ${error.message}`) : error;
  }
}
