/**
 * What a client can subscribe to. Names are bytes; the three kinds share none: a message that is
 * published to a channel never reaches a shard channel of the same name.
 */
import { fromMapKey, mapKey } from '../../base/bytes.ts';

/** SUBSCRIBE, PSUBSCRIBE, SSUBSCRIBE. */
export const clientKinds = ['channel', 'pattern', 'shard'] as const;
export type ClientKind = (typeof clientKinds)[number];

/**
 * In the order of their codes between nodes: append only. `changes` carries the keys that change to
 * nodes whose clients keep what they have read; the names of `events` are the classes of keyspace
 * events that a node wants to be told.
 */
export const channelKinds = [...clientKinds, 'changes', 'events'] as const;
export type ChannelKind = (typeof channelKinds)[number];

/** The one name of the kind `changes`. Its messages are a 0 and a key, or `allChanged`. */
export const changesTopic = Buffer.from('changes');
export const allChanged = Buffer.of(1);

/** What PUBLISH and SPUBLISH can name. */
export type TargetKind = Exclude<ChannelKind, 'pattern'>;

/** One map for each kind, by the names as `mapKey` writes them. */
export type ByKind<T> = { readonly [kind in ChannelKind]: Map<string, T> };

export function byKind<T>(): ByKind<T> {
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
  /** Commands that subscribe and are not answered yet. */
  #openCount = 0;

  /** Whether a subscription holds that the client has not been told of. */
  get isOpening(): boolean {
    return this.#openCount > 0;
  }

  opens(): void {
    this.#openCount += 1;
  }

  opened(): void {
    this.#openCount -= 1;
  }

  has(kind: ClientKind, name: Buffer): boolean {
    return this.#names[kind].has(mapKey(name));
  }

  add(kind: ClientKind, name: Buffer): void {
    this.#names[kind].add(mapKey(name));
  }

  remove(kind: ClientKind, name: Buffer): boolean {
    return this.#names[kind].delete(mapKey(name));
  }

  names(kind: ClientKind): readonly Buffer[] {
    return Array.from(this.#names[kind], fromMapKey);
  }

  count(kind: ClientKind): number {
    return this.#names[kind].size;
  }

  get isEmpty(): boolean {
    return clientKinds.every((kind) => this.count(kind) === 0);
  }
}
