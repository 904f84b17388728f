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
  byKind,
  type ChannelKind,
  type ClientKind,
  channelKinds,
  type TargetKind,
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
  wantedCount: number;
  readonly subscribers: Set<Subscriber>;
  /**
   * Subscribers that other members may not know about yet. They skip remote messages, which may
   * predate the subscription.
   */
  opening: Set<Subscriber> | undefined;
  /** Subscriber counts on other members. */
  elsewhere: ReadonlyMap<PeerId, number>;
}

/** A shared empty map, because most channels have subscribers on only one node. */
const nowhere: ReadonlyMap<PeerId, number> = new Map();

/** Stored as buffers, which are faster to write than strings. */
const messageNames = {
  channel: Buffer.from('message'),
  pattern: Buffer.from('pmessage'),
  shard: Buffer.from('smessage'),
} as const;

export class Topics {
  readonly #topics = byKind<Topic>();
  readonly #subscribedCounts = new Map<ChannelKind, number>();

  /** Returns the number of topics of this kind that have local subscribers. */
  subscribedCount(kind: ChannelKind): number {
    return this.#subscribedCounts.get(kind) ?? 0;
  }

  /** Adds `change` to the topic's announced subscriber count and returns the topic. */
  want(kind: ChannelKind, name: Buffer, change: 1 | -1): Topic {
    const topic = this.#open(kind, name);
    topic.wantedCount += change;
    this.#dropIfUnused(topic);
    return topic;
  }

  /**
   * Adds a subscriber. If `isUnconfirmed`, it receives only local messages until `confirm` is
   * called.
   */
  add(kind: ChannelKind, name: Buffer, subscriber: Subscriber, isOpening: boolean): void {
    const topic = this.#open(kind, name);
    if (topic.subscribers.size === 0) this.#countSubscribed(kind, 1);
    topic.subscribers.add(subscriber);
    if (isOpening) topic.opening = (topic.opening ?? new Set()).add(subscriber);
  }

  confirm(kind: ChannelKind, name: Buffer, subscriber: Subscriber): void {
    const topic = this.get(kind, name);
    if (topic?.opening?.delete(subscriber) && topic.opening.size === 0) topic.opening = undefined;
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
  setElsewhere(member: PeerId, kind: ChannelKind, name: Buffer, count: number): void {
    const topic = this.#open(kind, name);
    this.#setElsewhere(topic, member, count);
  }

  forget(member: PeerId): void {
    for (const topic of this.all()) {
      if (topic.elsewhere.has(member)) this.#setElsewhere(topic, member, 0);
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
  matching(kind: TargetKind, channel: Buffer): readonly Topic[] {
    const topic = this.get(kind, channel);
    const found = topic === undefined ? [] : [topic];
    if (kind !== 'channel' || this.#topics.pattern.size === 0) return found;
    for (const pattern of this.#topics.pattern.values()) {
      if (globMatches(pattern.name, channel)) found.push(pattern);
    }
    return found;
  }

  #open(kind: ChannelKind, name: Buffer): Topic {
    const text = mapKey(name);
    const known = this.#topics[kind].get(text);
    if (known !== undefined) return known;
    const topic: Topic = {
      kind,
      name: fromMapKey(text),
      wantedCount: 0,
      subscribers: new Set(),
      opening: undefined,
      elsewhere: nowhere,
    };
    this.#topics[kind].set(text, topic);
    return topic;
  }

  #setElsewhere(topic: Topic, member: PeerId, count: number): void {
    const elsewhere = new Map(topic.elsewhere);
    if (count > 0) elsewhere.set(member, count);
    else elsewhere.delete(member);
    topic.elsewhere = elsewhere.size === 0 ? nowhere : elsewhere;
    this.#dropIfUnused(topic);
  }

  #dropIfUnused({ kind, name, wantedCount, elsewhere }: Topic): void {
    if (wantedCount === 0 && elsewhere.size === 0) this.#topics[kind].delete(mapKey(name));
  }
}

/** Pushes a message to local subscribers. `channel` and `message` may be borrowed. */
export function deliver(
  topics: readonly Topic[],
  channel: Buffer,
  message: Buffer,
  from: 'here' | 'elsewhere',
): void {
  for (const { kind, name, subscribers, opening } of topics) {
    if (subscribers.size === 0 || kind === 'events') continue;
    const push =
      kind === 'changes' ? message : new PreparedReply(framed(kind, name, channel, message));
    for (const subscriber of subscribers) {
      if (from === 'here' || opening?.has(subscriber) !== true) subscriber.push(push);
    }
  }
}

function framed(kind: ClientKind, name: Buffer, channel: Buffer, message: Buffer): PushReply {
  const what = messageNames[kind];
  return new PushReply(
    kind === 'pattern' ? [what, name, channel, message] : [what, channel, message],
  );
}
