/**
 * Subscription kinds and per-client subscription state. Names are binary, and each kind has its own
 * namespace: a message published to a channel never reaches a shard channel of the same name.
 */
import { fromMapKey, mapKey } from '../../base/bytes.ts';

/** The kinds created by SUBSCRIBE, PSUBSCRIBE and SSUBSCRIBE. */
export const subscriptionKinds = ['channel', 'pattern', 'shard'] as const;
export type SubscriptionKind = (typeof subscriptionKinds)[number];

/**
 * The indexes are part of the wire format: append only. `changes` carries key invalidations to
 * nodes whose clients use client-side caching. The name of an `events` topic lists the keyspace
 * event classes that a node wants to receive.
 */
export const channelKinds = [...subscriptionKinds, 'changes', 'events'] as const;
export type ChannelKind = (typeof channelKinds)[number];

/**
 * The only topic of kind `changes`. Each message is a 0 byte followed by a key, or
 * `invalidateAllMessage`.
 */
export const invalidationTopic = Buffer.from('changes');
export const invalidateAllMessage = Buffer.of(1);

/** The kinds that a message can be published to: all except patterns. */
export type PublishKind = Exclude<ChannelKind, 'pattern'>;

/** One map per channel kind, keyed by `mapKey(name)`. */
export type MapsByChannelKind<T> = { readonly [kind in ChannelKind]: Map<string, T> };

export function createMapsByKind<T>(): MapsByChannelKind<T> {
  return {
    channel: new Map(),
    pattern: new Map(),
    shard: new Map(),
    changes: new Map(),
    events: new Map(),
  };
}

/** The channels, patterns and shard channels of one client. */
export class ClientSubscriptions {
  readonly #names = {
    channel: new Set<string>(),
    pattern: new Set<string>(),
    shard: new Set<string>(),
  };
  /** Number of subscribe commands that are awaiting their reply. */
  #pendingCount = 0;

  /** True if a subscription is active but has not yet been confirmed to the client. */
  get isSubscribePending(): boolean {
    return this.#pendingCount > 0;
  }

  beginSubscribe(): void {
    this.#pendingCount += 1;
  }

  endSubscribe(): void {
    this.#pendingCount -= 1;
  }

  has(kind: SubscriptionKind, name: Buffer): boolean {
    return this.#names[kind].has(mapKey(name));
  }

  add(kind: SubscriptionKind, name: Buffer): void {
    this.#names[kind].add(mapKey(name));
  }

  remove(kind: SubscriptionKind, name: Buffer): boolean {
    return this.#names[kind].delete(mapKey(name));
  }

  names(kind: SubscriptionKind): readonly Buffer[] {
    return Array.from(this.#names[kind], fromMapKey);
  }

  count(kind: SubscriptionKind): number {
    return this.#names[kind].size;
  }

  get isEmpty(): boolean {
    return subscriptionKinds.every((kind) => this.count(kind) === 0);
  }
}
