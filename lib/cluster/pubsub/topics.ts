/**
 * The subscription table. For each topic it holds the local subscribers and every other member's
 * subscriber count, so PUBLISH can count its receivers and pick its target members without a round
 * trip.
 *
 * Each message is encoded once and shared by all subscribers of a topic.
 */

import { fromMapKey, mapKey } from '../../base/bytes.ts';
import { globMatches } from '../../base/glob.ts';
import { PreparedReply, PushReply, type Reply } from '../../redis/resp/reply.ts';
import type { PeerId } from '../transport/transport.ts';
import {
  type ChannelKind,
  channelKinds,
  createMapsByKind,
  type PublishKind,
  type SubscriptionKind,
} from './channels.ts';

/** A client connection that accepts push messages. */
export interface Subscriber {
  push(message: Reply): void;
}

/** A channel, pattern or shard channel with subscribers. */
export interface Topic {
  readonly kind: ChannelKind;
  readonly name: Buffer;
  /** The number of local subscribers that is announced to other members. */
  localCount: number;
  readonly subscribers: Set<Subscriber>;
  /**
   * Subscribers that other members may not know about yet. They skip remote messages, which may
   * predate the subscription.
   */
  unconfirmed: Set<Subscriber> | undefined;
  /** Subscriber counts on other members. */
  remoteCounts: ReadonlyMap<PeerId, number>;
}

/** A shared empty map, because most channels have subscribers on only one node. */
const noRemoteCounts: ReadonlyMap<PeerId, number> = new Map();

/** Stored as buffers, which are faster to write than strings. */
const messageNames = {
  channel: Buffer.from('message'),
  pattern: Buffer.from('pmessage'),
  shard: Buffer.from('smessage'),
} as const;

export class Topics {
  readonly #topics = createMapsByKind<Topic>();
  readonly #subscribedCounts = new Map<ChannelKind, number>();

  /** Returns the number of topics of this kind that have local subscribers. */
  subscribedCount(kind: ChannelKind): number {
    return this.#subscribedCounts.get(kind) ?? 0;
  }

  /** Adds `change` to the topic's announced subscriber count and returns the topic. */
  adjustLocalCount(kind: ChannelKind, name: Buffer, change: 1 | -1): Topic {
    const topic = this.#getOrCreate(kind, name);
    topic.localCount += change;
    this.#dropIfUnused(topic);
    return topic;
  }

  /**
   * Adds a subscriber. If `isUnconfirmed`, it receives only local messages until `confirm` is
   * called.
   */
  add(kind: ChannelKind, name: Buffer, subscriber: Subscriber, isUnconfirmed: boolean): void {
    const topic = this.#getOrCreate(kind, name);
    if (topic.subscribers.size === 0) this.#countSubscribed(kind, 1);
    topic.subscribers.add(subscriber);
    if (isUnconfirmed) topic.unconfirmed = (topic.unconfirmed ?? new Set()).add(subscriber);
  }

  confirm(kind: ChannelKind, name: Buffer, subscriber: Subscriber): void {
    const topic = this.get(kind, name);
    if (topic?.unconfirmed?.delete(subscriber) && topic.unconfirmed.size === 0)
      topic.unconfirmed = undefined;
  }

  remove(kind: ChannelKind, name: Buffer, subscriber: Subscriber): void {
    this.confirm(kind, name, subscriber);
    const subscribers = this.get(kind, name)?.subscribers;
    if (subscribers?.delete(subscriber) && subscribers.size === 0) this.#countSubscribed(kind, -1);
  }

  #countSubscribed(kind: ChannelKind, change: 1 | -1): void {
    this.#subscribedCounts.set(kind, this.subscribedCount(kind) + change);
  }

  /** Records another member's subscriber count for a topic. */
  setRemoteCount(member: PeerId, kind: ChannelKind, name: Buffer, count: number): void {
    const topic = this.#getOrCreate(kind, name);
    this.#setRemoteCount(topic, member, count);
  }

  removeMember(member: PeerId): void {
    for (const topic of this.all()) {
      if (topic.remoteCounts.has(member)) this.#setRemoteCount(topic, member, 0);
    }
  }

  *all(): Iterable<Topic> {
    for (const kind of channelKinds) yield* this.#topics[kind].values();
  }

  of(kind: ChannelKind): Iterable<Topic> {
    return this.#topics[kind].values();
  }

  has(kind: ChannelKind): boolean {
    return this.#topics[kind].size > 0;
  }

  get(kind: ChannelKind, name: Buffer): Topic | undefined {
    return this.#topics[kind].get(mapKey(name));
  }

  /**
   * Returns the topics that receive a message to this channel: the channel itself and all matching
   * patterns.
   */
  matching(kind: PublishKind, channel: Buffer): readonly Topic[] {
    const topic = this.get(kind, channel);
    const found = topic === undefined ? [] : [topic];
    if (kind !== 'channel' || this.#topics.pattern.size === 0) return found;
    for (const pattern of this.#topics.pattern.values()) {
      if (globMatches(pattern.name, channel)) found.push(pattern);
    }
    return found;
  }

  #getOrCreate(kind: ChannelKind, name: Buffer): Topic {
    const text = mapKey(name);
    const known = this.#topics[kind].get(text);
    if (known !== undefined) return known;
    const topic: Topic = {
      kind,
      name: fromMapKey(text),
      localCount: 0,
      subscribers: new Set(),
      unconfirmed: undefined,
      remoteCounts: noRemoteCounts,
    };
    this.#topics[kind].set(text, topic);
    return topic;
  }

  #setRemoteCount(topic: Topic, member: PeerId, count: number): void {
    const remoteCounts = new Map(topic.remoteCounts);
    if (count > 0) remoteCounts.set(member, count);
    else remoteCounts.delete(member);
    topic.remoteCounts = remoteCounts.size === 0 ? noRemoteCounts : remoteCounts;
    this.#dropIfUnused(topic);
  }

  #dropIfUnused({ kind, name, localCount, remoteCounts }: Topic): void {
    if (localCount === 0 && remoteCounts.size === 0) this.#topics[kind].delete(mapKey(name));
  }
}

/** Pushes a message to local subscribers. `channel` and `message` may be borrowed. */
export function deliverToSubscribers(
  topics: readonly Topic[],
  channel: Buffer,
  message: Buffer,
  from: 'here' | 'elsewhere',
): void {
  for (const { kind, name, subscribers, unconfirmed } of topics) {
    if (subscribers.size === 0 || kind === 'events') continue;
    const push =
      kind === 'changes' ? message : new PreparedReply(buildPush(kind, name, channel, message));
    for (const subscriber of subscribers) {
      if (from === 'here' || unconfirmed?.has(subscriber) !== true) subscriber.push(push);
    }
  }
}

export function buildPush(
  kind: SubscriptionKind,
  name: Buffer,
  channel: Buffer,
  message: Buffer,
): PushReply {
  const type = messageNames[kind];
  return new PushReply(
    kind === 'pattern' ? [type, name, channel, message] : [type, channel, message],
  );
}
