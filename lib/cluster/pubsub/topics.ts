/**
 * The subscribers of each channel: the clients of this node themselves, and how many clients each
 * other member has. So PUBLISH knows its receivers, and which members need the message, without
 * asking.
 *
 * A message is made once and pushed to all subscribers of a topic.
 */
import { fromMapKey, mapKey } from '../../base/bytes.ts';
import { globMatches } from '../../base/glob.ts';
import { Prepared, PushReply, type Reply } from '../../redis/resp/reply.ts';
import type { PeerId } from '../transport/transport.ts';
import {
  byKind,
  type ChannelKind,
  type ClientKind,
  channelKinds,
  type TargetKind,
} from './channels.ts';

/** A connection that takes what it did not ask for. */
export interface Subscriber {
  push(message: Reply): void;
}

/** A channel, pattern or shard channel with subscribers. */
export interface Topic {
  readonly kind: ChannelKind;
  readonly name: Buffer;
  /** Clients of this node that have asked for it, as other members are told. */
  wantedCount: number;
  readonly subscribers: Set<Subscriber>;
  /** Subscribers that other members may not know of yet: what those send now may be older. */
  opening: Set<Subscriber> | undefined;
  /** Members whose clients have asked for it, and how many. */
  elsewhere: ReadonlyMap<PeerId, number>;
}

/** Shared, because most channels are wanted at one node. */
const nowhere: ReadonlyMap<PeerId, number> = new Map();

/** As bytes, which are written faster than text. */
const messageNames = {
  channel: Buffer.from('message'),
  pattern: Buffer.from('pmessage'),
  shard: Buffer.from('smessage'),
} as const;

export class Topics {
  readonly #topics = byKind<Topic>();
  readonly #subscribedCounts = new Map<ChannelKind, number>();

  /** How many have subscribers at this node. */
  subscribedCount(kind: ChannelKind): number {
    return this.#subscribedCounts.get(kind) ?? 0;
  }

  /** The topic with `change` more clients of this node that want it. */
  want(kind: ChannelKind, name: Buffer, change: 1 | -1): Topic {
    const topic = this.#open(kind, name);
    topic.wantedCount += change;
    this.#dropIfUnused(topic);
    return topic;
  }

  /** `isOpening`: until it is confirmed, the subscriber gets only what is published here. */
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

  /** Notes how many clients of another member want it. */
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

  /** The topics that a message to this channel is for: the channel, and patterns that match it. */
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

/** Pushes a message to the subscribers here. `channel` and `message` are borrowed. */
export function deliver(
  topics: readonly Topic[],
  channel: Buffer,
  message: Buffer,
  from: 'here' | 'elsewhere',
): void {
  for (const { kind, name, subscribers, opening } of topics) {
    if (subscribers.size === 0 || kind === 'events') continue;
    const push = kind === 'changes' ? message : new Prepared(framed(kind, name, channel, message));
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
