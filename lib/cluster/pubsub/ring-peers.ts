/**
 * Carries pub/sub between ring members: exchanges subscriptions and forwards published messages.
 * All messages for a member in one tick are sent as one batch, which is not retried.
 *
 * Client-side caches must never miss an invalidation, so they are flushed completely whenever one
 * may have been lost. The client's own node does this when its link to a member breaks, and again
 * once that member has its subscriptions. The member does it after its own link or a batch has
 * failed.
 */
import type { ByteWriter } from '../../base/byte-writer.ts';
import { wireText } from '../../base/error-codes.ts';
import { RedisError } from '../../base/errors.ts';
import { type Deferred, isPromise, type MaybePromise, noop } from '../../base/later.ts';
import type { System } from '../../base/runtime/ports.ts';
import type { PeerId, Request, Transport } from '../transport/transport.ts';
import { allChanged, changesTopic, type TargetKind } from './channels.ts';
import { pubsubKinds } from './peer-kinds.ts';
import type { Peers, PubSub } from './pubsub.ts';
import {
  addMessage,
  beginMessage,
  decodeMessages,
  decodeSubscriptions,
  encodeSubscriptions,
  endMessages,
  type Place,
} from './pubsub-messages.ts';
import { SubscriptionFeed } from './subscription-feed.ts';
import { deliver, type Topic } from './topics.ts';

export interface RingMembers {
  /** Returns the IDs of the other members. */
  ids(): Iterable<PeerId>;
  isMember(id: PeerId): boolean;
  /** True if the member is up, in which case a new subscription waits for its acknowledgement. */
  isUp(id: PeerId): boolean;
}

const timeoutMs = 2000;
/** Delay between a failed batch and the cache invalidation that compensates for it. */
const lossToldMs = 200;
/** A batch larger than this is sent without waiting for the end of the tick. */
const bundleBytesMax = 64 * 1024;

const done = Buffer.alloc(0);

export class RingPeers implements Peers {
  readonly #transport: Transport;
  readonly #system: System;
  readonly #pubsub: PubSub;
  readonly #members: RingMembers;
  readonly #feeds = new Map<PeerId, SubscriptionFeed>();
  /** The batch being built for each member in this tick. */
  readonly #bundles = new Map<PeerId, ByteWriter>();
  /** Batches that are awaiting acknowledgement. */
  readonly #sent = new Set<Deferred<Buffer>>();
  /** Members for which a full cache invalidation is scheduled after a failed batch. */
  readonly #missing = new Set<PeerId>();
  /** The latest sequence number received, by message type and sender. */
  readonly #heard = new Map<string, Place>();
  readonly #process: number;
  #number = 0;
  #isFlushDue = false;

  constructor(transport: Transport, system: System, pubsub: PubSub, members: RingMembers) {
    this.#transport = transport;
    this.#system = system;
    this.#pubsub = pubsub;
    this.#members = members;
    this.#process = system.random.bytes(6).readUIntBE(0, 6);
  }

  start(): void {
    const transport = this.#transport;
    transport.handle(pubsubKinds.subscriptions, (request) => this.#learn(request));
    transport.handle(pubsubKinds.publish, (request) => this.#deliver(request));
    transport.onConnected((peer) => {
      this.#feedOf(peer).begin();
      this.#voidCachesAt(peer);
    });
    transport.onDisconnected((peer) => {
      this.#feeds.get(peer)?.lose();
      this.#voidCachesHere(peer);
    });
    for (const peer of this.#members.ids()) {
      if (transport.isConnected(peer)) this.#feedOf(peer).begin();
    }
    this.#pubsub.join(this);
  }

  /** Stops pending subscriptions from waiting for a member that is down. */
  peerDown(peer: PeerId): void {
    this.#feeds.get(peer)?.release();
  }

  /**
   * Retries rejected feeds immediately. A joining node rejects them until it is a member, and may
   * run scripts that publish right afterwards.
   */
  ringChanged(): void {
    for (const feed of this.#feeds.values()) feed.retry();
  }

  /**
   * Drops former members and their subscriptions. Connected nodes are kept, because they may be
   * about to join.
   */
  forgetRemoved(): void {
    for (const [peer, feed] of this.#feeds) {
      if (this.#members.isMember(peer) || this.reaches(peer)) continue;
      feed.lose();
      this.#feeds.delete(peer);
      this.#pubsub.topics.forget(peer);
    }
  }

  tell(topics: readonly Topic[]): MaybePromise<void> {
    const told: PromiseLike<void>[] = [];
    for (const [peer, feed] of this.#feeds) {
      const taken = feed.tell(topics);
      if (isPromise(taken) && this.#members.isUp(peer)) told.push(taken);
    }
    return told.length === 0 ? undefined : Promise.all(told).then(noop);
  }

  reaches(member: PeerId): boolean {
    return this.#transport.isConnected(member);
  }

  send(member: PeerId, kind: TargetKind, channel: Buffer, message: Buffer): void {
    const bundle = this.#bundles.get(member) ?? beginMessage(this.#nextPlace());
    this.#bundles.set(member, bundle);
    addMessage(bundle, kind, channel, message);
    if (bundle.length > bundleBytesMax) this.#leave(member, bundle);
    else if (!this.#isFlushDue) {
      this.#isFlushDue = true;
      this.#transport.beforeFlush(() => {
        this.#isFlushDue = false;
        for (const [peer, open] of this.#bundles) this.#leave(peer, open);
      });
    }
  }

  settled(): MaybePromise<void> {
    for (const [peer, open] of this.#bundles) this.#leave(peer, open);
    if (this.#sent.size === 0) return undefined;
    return Promise.all([...this.#sent].map((one) => one.then(noop, noop))).then(noop);
  }

  #leave(member: PeerId, bundle: ByteWriter): void {
    this.#bundles.delete(member);
    const body = endMessages(bundle);
    const answer = this.#transport.call(member, pubsubKinds.publish, body, timeoutMs);
    this.#sent.add(answer);
    const ended = (): void => void this.#sent.delete(answer);
    answer.listen(ended, () => {
      ended();
      this.#noteLoss(member);
    });
  }

  #noteLoss(member: PeerId): void {
    if (this.#missing.has(member) || !this.#hasCaches(member)) return;
    this.#missing.add(member);
    this.#system.timers.after(lossToldMs, () => {
      this.#missing.delete(member);
      this.#voidCachesAt(member);
    });
  }

  #hasCaches(member: PeerId): boolean {
    return this.#pubsub.topics.get('changes', changesTopic)?.elsewhere.has(member) === true;
  }

  /**
   * Flushes the client-side caches on a member that may have missed invalidations from this node.
   */
  #voidCachesAt(member: PeerId): void {
    if (!this.#hasCaches(member) || !this.reaches(member)) return;
    this.send(member, 'changes', changesTopic, allChanged);
  }

  /**
   * Flushes the caches of this node's clients, which may have missed invalidations from the peer.
   */
  #voidCachesHere(peer: PeerId): void {
    if (!this.#members.isMember(peer)) return;
    const topics = this.#pubsub.topics.matching('changes', changesTopic);
    deliver(topics, changesTopic, allChanged, 'elsewhere');
  }

  #feedOf(peer: PeerId): SubscriptionFeed {
    const known = this.#feeds.get(peer);
    if (known !== undefined) return known;
    const feed = new SubscriptionFeed({
      timers: this.#system.timers,
      topics: () => this.#wantedHere(),
      onKnown: () => this.#voidCachesHere(peer),
      send: (begins, wanted) => {
        const body = encodeSubscriptions({ place: this.#nextPlace(), begins, wanted });
        return this.#transport.call(peer, pubsubKinds.subscriptions, body, timeoutMs);
      },
    });
    this.#feeds.set(peer, feed);
    return feed;
  }

  *#wantedHere(): Iterable<Topic> {
    for (const topic of this.#pubsub.topics.all()) if (topic.wantedCount > 0) yield topic;
  }

  #nextPlace(): Place {
    this.#number += 1;
    return { process: this.#process, number: this.#number };
  }

  #learn({ from, body }: Request): Buffer {
    this.#checkMember(from);
    const { place, begins, wanted } = decodeSubscriptions(body);
    if (this.#isLate(`subscriptions ${from}`, place)) return done;
    const { topics } = this.#pubsub;
    if (begins) topics.forget(from);
    for (const { kind, name, clients } of wanted) topics.setElsewhere(from, kind, name, clients);
    return done;
  }

  #deliver({ from, body }: Request): Buffer {
    this.#checkMember(from);
    const { place, messages } = decodeMessages(body);
    if (this.#isLate(`publish ${from}`, place)) return done;
    const { topics } = this.#pubsub;
    for (const [kind, channel, message] of messages) {
      deliver(topics.matching(kind, channel), channel, message, 'elsewhere');
    }
    return done;
  }

  #checkMember(from: PeerId): void {
    if (!this.#members.isMember(from)) throw new RedisError(wireText.notMember);
  }

  /** True if the same or a later message from that process has already been received. */
  #isLate(line: string, place: Place): boolean {
    const latest = this.#heard.get(line);
    if (latest?.process === place.process && latest.number >= place.number) return true;
    this.#heard.set(line, place);
    return false;
  }
}
