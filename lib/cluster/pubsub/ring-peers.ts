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
import { type Deferred, isPromise, type MaybePromise, noop } from '../../base/maybe-promise.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import { peerKinds } from '../transport/peer-messages.ts';
import type { PeerId, PeerRequest, Transport } from '../transport/transport.ts';
import { invalidateAllMessage, invalidationTopic, type PublishKind } from './channels.ts';
import type { PubSub, PubSubPeers } from './pubsub.ts';
import {
  appendPublished,
  beginPubSubMessage,
  decodePublishBatch,
  decodeSubscriptions,
  encodeSubscriptions,
  finishPublishBatch,
  type MessageSequence,
} from './pubsub-messages.ts';
import { SubscriptionFeed } from './subscription-feed.ts';
import { deliverToSubscribers, type Topic } from './topics.ts';

export interface RingMembers {
  /** Returns the IDs of the other members. */
  ids(): Iterable<PeerId>;
  /** True if the member is up, in which case a new subscription waits for its acknowledgement. */
  isMember(id: PeerId): boolean;
  isUp(id: PeerId): boolean;
}

const timeoutMs = 2000;
/** Delay between a failed batch and the cache invalidation that compensates for it. */
const invalidationDelayMs = 200;
/** A batch larger than this is sent without waiting for the end of the tick. */
const maxBatchBytes = 64 * 1024;

const ack = Buffer.alloc(0);

export class RingPubSubPeers implements PubSubPeers {
  readonly #transport: Transport;
  readonly #system: System;
  readonly #pubsub: PubSub;
  readonly #members: RingMembers;
  readonly #feeds = new Map<PeerId, SubscriptionFeed>();
  /** The batch being built for each member in this tick. */
  readonly #batches = new Map<PeerId, ByteWriter>();
  /** Batches that are awaiting acknowledgement. */
  readonly #inFlight = new Set<Deferred<Buffer>>();
  /** Members for which a full cache invalidation is scheduled after a failed batch. */
  readonly #pendingInvalidations = new Set<PeerId>();
  /** The latest sequence number received, by message type and sender. */
  readonly #lastReceived = new Map<string, MessageSequence>();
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
    transport.handle(peerKinds.subscriptions, (request) => this.#handleSubscriptions(request));
    transport.handle(peerKinds.publish, (request) => this.#handlePublish(request));
    transport.onConnected((peer) => {
      this.#feedOf(peer).resync();
      this.#invalidateRemoteCaches(peer);
    });
    transport.onDisconnected((peer) => {
      this.#feeds.get(peer)?.disconnect();
      this.#invalidateLocalCaches(peer);
    });
    for (const peer of this.#members.ids()) {
      if (transport.isConnected(peer)) this.#feedOf(peer).resync();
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
  purgeRemoved(): void {
    for (const [peer, feed] of this.#feeds) {
      if (this.#members.isMember(peer) || this.isReachable(peer)) continue;
      feed.disconnect();
      this.#feeds.delete(peer);
      this.#pubsub.topics.removeMember(peer);
    }
  }

  announce(topics: readonly Topic[]): MaybePromise<void> {
    const acks: PromiseLike<void>[] = [];
    for (const [peer, feed] of this.#feeds) {
      const acked = feed.announce(topics);
      if (isPromise(acked) && this.#members.isUp(peer)) acks.push(acked);
    }
    return acks.length === 0 ? undefined : Promise.all(acks).then(noop);
  }

  isReachable(member: PeerId): boolean {
    return this.#transport.isConnected(member);
  }

  send(member: PeerId, kind: PublishKind, channel: Buffer, message: Buffer): void {
    const batch = this.#batches.get(member) ?? beginPubSubMessage(this.#nextSequence());
    this.#batches.set(member, batch);
    appendPublished(batch, kind, channel, message);
    if (batch.length > maxBatchBytes) this.#sendBatch(member, batch);
    else if (!this.#isFlushDue) {
      this.#isFlushDue = true;
      this.#transport.beforeFlush(() => {
        this.#isFlushDue = false;
        for (const [peer, batch] of this.#batches) this.#sendBatch(peer, batch);
      });
    }
  }

  settled(): MaybePromise<void> {
    for (const [peer, batch] of this.#batches) this.#sendBatch(peer, batch);
    if (this.#inFlight.size === 0) return undefined;
    return Promise.all([...this.#inFlight].map((reply) => reply.then(noop, noop))).then(noop);
  }

  #sendBatch(member: PeerId, batch: ByteWriter): void {
    this.#batches.delete(member);
    const body = finishPublishBatch(batch);
    const reply = this.#transport.call(member, peerKinds.publish, body, timeoutMs);
    this.#inFlight.add(reply);
    const ended = (): void => void this.#inFlight.delete(reply);
    reply.listen(ended, () => {
      ended();
      this.#onBatchFailed(member);
    });
  }

  #onBatchFailed(member: PeerId): void {
    if (this.#pendingInvalidations.has(member) || !this.#hasCaches(member)) return;
    this.#pendingInvalidations.add(member);
    this.#system.timers.after(invalidationDelayMs, () => {
      this.#pendingInvalidations.delete(member);
      this.#invalidateRemoteCaches(member);
    });
  }

  #hasCaches(member: PeerId): boolean {
    return this.#pubsub.topics.get('changes', invalidationTopic)?.remoteCounts.has(member) === true;
  }

  /**
   * Flushes the client-side caches on a member that may have missed invalidations from this node.
   */
  #invalidateRemoteCaches(member: PeerId): void {
    if (!this.#hasCaches(member) || !this.isReachable(member)) return;
    this.send(member, 'changes', invalidationTopic, invalidateAllMessage);
  }

  /**
   * Flushes the caches of this node's clients, which may have missed invalidations from the peer.
   */
  #invalidateLocalCaches(peer: PeerId): void {
    if (!this.#members.isMember(peer)) return;
    const topics = this.#pubsub.topics.matching('changes', invalidationTopic);
    deliverToSubscribers(topics, invalidationTopic, invalidateAllMessage, 'elsewhere');
  }

  #feedOf(peer: PeerId): SubscriptionFeed {
    const known = this.#feeds.get(peer);
    if (known !== undefined) return known;
    const feed = new SubscriptionFeed({
      timers: this.#system.timers,
      topics: () => this.#localTopics(),
      onResynced: () => this.#invalidateLocalCaches(peer),
      send: (isReset, counts) => {
        const body = encodeSubscriptions({ sequence: this.#nextSequence(), isReset, counts });
        return this.#transport.call(peer, peerKinds.subscriptions, body, timeoutMs);
      },
    });
    this.#feeds.set(peer, feed);
    return feed;
  }

  *#localTopics(): Iterable<Topic> {
    for (const topic of this.#pubsub.topics.all()) if (topic.localCount > 0) yield topic;
  }

  #nextSequence(): MessageSequence {
    this.#number += 1;
    return { process: this.#process, number: this.#number };
  }

  #handleSubscriptions({ from, body }: PeerRequest): Buffer {
    const { sequence, isReset, counts } = decodeSubscriptions(body);
    if (this.#isStale(`subscriptions ${from}`, sequence)) return ack;
    const { topics } = this.#pubsub;
    if (isReset) {
      topics.removeMember(from);
      // The sender may have just started to serve, after rejecting this node's subscriptions.
      this.#feeds.get(from)?.onMemberServing();
    }
    for (const { kind, name, clients } of counts) topics.setRemoteCount(from, kind, name, clients);
    return ack;
  }

  #handlePublish({ from, body }: PeerRequest): Buffer {
    const { sequence, messages } = decodePublishBatch(body);
    if (this.#isStale(`publish ${from}`, sequence)) return ack;
    const { topics } = this.#pubsub;
    for (const [kind, channel, message] of messages) {
      deliverToSubscribers(topics.matching(kind, channel), channel, message, 'elsewhere');
    }
    return ack;
  }

  /** True if the same or a later message from that process has already been received. */
  #isStale(stream: string, sequence: MessageSequence): boolean {
    const latest = this.#lastReceived.get(stream);
    if (latest?.process === sequence.process && latest.number >= sequence.number) return true;
    this.#lastReceived.set(stream, sequence);
    return false;
  }
}
