/**
 * The other members as publish and subscribe needs them: tells each what clients here want, learns
 * the same of it, and carries messages. What is published in one turn goes to a member in one
 * message, which is not repeated if it fails.
 *
 * Clients that keep what they have read must miss no change, so they are told that all keys have
 * changed wherever news may have been lost: by their own node when its link to a member breaks and
 * when that member knows of them again, and by the member after a failure of its link or a message.
 */
import type { ByteWriter } from '../../base/byte-writer.ts';
import { RedisError } from '../../base/errors.ts';
import { type Deferred, isLater, type Later, nothing } from '../../base/later.ts';
import type { System } from '../../base/runtime/ports.ts';
import { noMember } from '../gossip/peer-kinds.ts';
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
  /** The others. */
  ids(): Iterable<PeerId>;
  isMember(id: PeerId): boolean;
  /** Whether a subscription waits until the member knows of it. */
  isUp(id: PeerId): boolean;
}

const timeoutMs = 2000;
/** After a message has failed, the member is told so this much later. */
const lossToldMs = 200;
/** A bundle of messages this large leaves before the turn is over. */
const bundleBytesMax = 64 * 1024;

const done = Buffer.alloc(0);

export class RingPeers implements Peers {
  readonly #transport: Transport;
  readonly #system: System;
  readonly #pubsub: PubSub;
  readonly #members: RingMembers;
  readonly #feeds = new Map<PeerId, SubscriptionFeed>();
  /** Messages of this turn, by their member. */
  readonly #bundles = new Map<PeerId, ByteWriter>();
  /** Bundles that are not answered yet. */
  readonly #sent = new Set<Deferred<Buffer>>();
  /** Members that will be told of a message that has failed. */
  readonly #missing = new Set<PeerId>();
  /** The latest message of each kind, by its sender. */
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

  /** No subscription waits for the member any longer. */
  peerDown(peer: PeerId): void {
    this.#feeds.get(peer)?.release();
  }

  /** A node that joins refuses until it is a member, and may run scripts a moment later. */
  ringChanged(): void {
    for (const feed of this.#feeds.values()) feed.retry();
  }

  /** Forgets former members and their channels. A node with a link may be about to join. */
  forgetRemoved(): void {
    for (const [peer, feed] of this.#feeds) {
      if (this.#members.isMember(peer) || this.reaches(peer)) continue;
      feed.lose();
      this.#feeds.delete(peer);
      this.#pubsub.topics.forget(peer);
    }
  }

  tell(topics: readonly Topic[]): Later<void> {
    const told: PromiseLike<void>[] = [];
    for (const [peer, feed] of this.#feeds) {
      const taken = feed.tell(topics);
      if (isLater(taken) && this.#members.isUp(peer)) told.push(taken);
    }
    return told.length === 0 ? undefined : Promise.all(told).then(nothing);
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

  settled(): Later<void> {
    for (const [peer, open] of this.#bundles) this.#leave(peer, open);
    if (this.#sent.size === 0) return undefined;
    return Promise.all([...this.#sent].map((one) => one.then(nothing, nothing))).then(nothing);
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

  /** The member may have missed changes that were made here. */
  #voidCachesAt(member: PeerId): void {
    if (!this.#hasCaches(member) || !this.reaches(member)) return;
    this.send(member, 'changes', changesTopic, allChanged);
  }

  /** Changes that this peer has made may not have been told here. */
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
    if (!this.#members.isMember(from)) throw new RedisError(noMember);
  }

  /** A later message of the same process has been here. */
  #isLate(line: string, place: Place): boolean {
    const latest = this.#heard.get(line);
    if (latest?.process === place.process && latest.number >= place.number) return true;
    this.#heard.set(line, place);
    return false;
  }
}
