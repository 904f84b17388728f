/**
 * Ring-wide pub/sub. A client may subscribe on any node. A message reaches each subscriber on every
 * live member once, in publisher order. Members share their subscriptions, so a message is sent
 * only to nodes that have subscribers.
 *
 * Delivery is at most once, as in Redis: messages lost to a broken link or a crash are not resent.
 */
import { andThen, isPromise, type MaybePromise } from '../../base/maybe-promise.ts';
import type { ChannelKind, PublishKind } from './channels.ts';
import { deliverToSubscribers, type Subscriber, type Topic, Topics } from './topics.ts';

/** Connects pub/sub to the other members. A single node uses a no-op implementation. */
export interface PubSubPeers {
  /**
   * Announces this node's subscriber counts for the topics. Resolves once all live members have
   * them.
   */
  announce(topics: readonly Topic[]): MaybePromise<void>;
  /** True if the member is currently connected. */
  isReachable(member: string): boolean;
  /** Resolves once every message sent so far has been delivered or has failed. */
  settled(): MaybePromise<void>;
  /** Sends a message to a member. `channel` and `message` are valid only during this tick. */
  send(member: string, kind: PublishKind, channel: Buffer, message: Buffer): void;
}

const noPeers: PubSubPeers = {
  announce: () => undefined,
  isReachable: () => false,
  send: () => {},
  settled: () => undefined,
};

/**
 * There is one instance per process, so subscriptions survive when the node restarts to join
 * another ring.
 */
export class PubSub {
  readonly topics: Topics = new Topics();
  #peers = noPeers;

  /** Attaches pub/sub to the members of a ring. */
  join(peers: PubSubPeers): void {
    this.#peers = peers;
  }

  /**
   * Subscribes a client. Local messages are delivered immediately, and the result resolves once
   * messages from all nodes will be. `isClosed` reports whether the client has disconnected
   * meanwhile. `names` must be owned buffers that the client is not yet subscribed to.
   */
  subscribe(
    kind: ChannelKind,
    names: readonly Buffer[],
    subscriber: Subscriber,
    isClosed: () => boolean,
  ): MaybePromise<void> {
    const changed = names.map((name) => this.topics.adjustLocalCount(kind, name, 1));
    const announced = this.#peers.announce(changed);
    for (const name of names) this.topics.add(kind, name, subscriber, isPromise(announced));
    return andThen(announced, () => {
      if (isClosed()) this.unsubscribe(kind, names, subscriber);
      else for (const name of names) this.topics.confirm(kind, name, subscriber);
    });
  }

  /** Takes effect immediately: no further messages are pushed to the subscriber. */
  unsubscribe(kind: ChannelKind, names: readonly Buffer[], subscriber: Subscriber): void {
    for (const name of names) this.topics.remove(kind, name, subscriber);
    this.#announceUnsubscribe(kind, names);
  }

  /** Replaces this node's own subscription of the given kind. An empty name cancels it. */
  setNodeSubscription(kind: ChannelKind, name: Buffer): void {
    const before = [...this.topics.of(kind)].filter(({ localCount }) => localCount > 0);
    const changed = before.map((topic) => this.topics.adjustLocalCount(kind, topic.name, -1));
    if (name.length > 0) changed.push(this.topics.adjustLocalCount(kind, name, 1));
    void this.#peers.announce(changed);
  }

  /**
   * Publishes a message and returns the number of receivers. `channel` and `message` may be
   * borrowed.
   */
  publish(kind: PublishKind, channel: Buffer, message: Buffer): number {
    const topics = this.topics.matching(kind, channel);
    if (topics.length === 0) return 0;
    deliverToSubscribers(topics, channel, message, 'here');
    this.#sendTo(topics, kind, channel, message);
    return this.#receivers(topics);
  }

  /** Publishes only to subscribers on other members. */
  publishRemotely(kind: PublishKind, channel: Buffer, message: Buffer): void {
    if (this.topics.has(kind)) {
      this.#sendTo(this.topics.matching(kind, channel), kind, channel, message);
    }
  }

  #sendTo(topics: readonly Topic[], kind: PublishKind, channel: Buffer, message: Buffer): void {
    if (topics.every(({ remoteCounts }) => remoteCounts.size === 0)) return;
    const members = new Set(topics.flatMap(({ remoteCounts }) => [...remoteCounts.keys()]));
    for (const member of members) {
      if (this.#peers.isReachable(member)) {
        this.#peers.send(member, kind, channel, message);
      }
    }
  }

  /**
   * Resolves once everything published so far has been sent to its subscribers. Waiting for this
   * before and after forwarding a client's command keeps that client's messages in order.
   */
  settled(): MaybePromise<void> {
    return this.#peers.settled();
  }

  /** Returns the receiver count that `publish` would return now. */
  receivers(kind: PublishKind, channel: Buffer): number {
    return this.#receivers(this.topics.matching(kind, channel));
  }

  /** Counts the clients subscribed to exactly this name, on the whole ring or only on this node. */
  subscribersOf(kind: ChannelKind, name: Buffer, localOnly: boolean): number {
    const topic = this.topics.get(kind, name);
    if (topic === undefined) return 0;
    return localOnly ? topic.subscribers.size : this.#receivers([topic]);
  }

  /** Returns the channel or pattern names that have subscribers. */
  names(kind: ChannelKind, localOnly: boolean): readonly Buffer[] {
    return [...this.topics.of(kind)]
      .filter((topic) => (localOnly ? topic.subscribers.size : this.#receivers([topic])) > 0)
      .map(({ name }) => name);
  }

  #receivers(topics: readonly Topic[]): number {
    let count = 0;
    for (const { subscribers, remoteCounts } of topics) {
      count += subscribers.size;
      for (const [member, clients] of remoteCounts) {
        if (this.#peers.isReachable(member)) count += clients;
      }
    }
    return count;
  }

  #announceUnsubscribe(kind: ChannelKind, names: readonly Buffer[]): void {
    void this.#peers.announce(names.map((name) => this.topics.adjustLocalCount(kind, name, -1)));
  }
}
