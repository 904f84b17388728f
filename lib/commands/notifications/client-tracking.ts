/**
 * Client-side caching (CLIENT TRACKING): tracks the keys that clients cache and sends
 * invalidations.
 *
 * In the default mode, the node records the keys that a client reads and sends one invalidation
 * when such a key changes. In broadcast mode, a client is notified of every key that matches its
 * prefixes; keys that change together are batched into one message per prefix. In a ring, a node
 * with tracking clients subscribes to the key changes of its peers. It invalidates all keys if a
 * notification may have been lost (cluster/pubsub/ring-peers.ts) or never sent
 * (`missed-invalidations.ts`).
 *
 * Invariant: a reply that was read before a change is sent before the invalidation for that change,
 * so a client never caches a stale value indefinitely.
 */
import { fromMapKey, mapKey } from '../../base/bytes.ts';
import { LinkedMap } from '../../base/linked-map.ts';
import {
  andThen,
  isExpected,
  isPromise,
  type MaybePromise,
  runWithCallbacks,
} from '../../base/maybe-promise.ts';
import type { System, Timers } from '../../base/runtime/interfaces.ts';
import { invalidateAllMessage, invalidationTopic } from '../../cluster/pubsub/channels.ts';
import type { PubSub } from '../../cluster/pubsub/pubsub.ts';
import type { Subscriber } from '../../cluster/pubsub/topics.ts';
import { PushReply, type Reply } from '../../redis/resp/reply.ts';
import type { Client, Clients } from '../session/clients.ts';
import type { Session, TrackingState } from '../session/session.ts';
import { isSubscribed } from '../session/session.ts';
import type { Settings } from '../settings/settings.ts';

/** The channel on which RESP2 clients receive redirected invalidations. */
const invalidateChannel = Buffer.from('__redis__:invalidate');
/** Callbacks chained to this promise run at the end of the current tick. */
const endOfTick = Promise.resolve();
const noPrefix: readonly Buffer[] = [Buffer.alloc(0)];

/** How many keys are evicted in one event-loop tick after the limit was lowered. */
const evictionsPerTick = 10_000;
/** A `ChangeWatch` that sees more keys change assumes that all keys have. */
const maxWatchedChanges = 10_000;

/** The keys that changed while another node was reading on behalf of a client. */
export interface ChangeWatch {
  readonly clientId: number;
  /** The value is true if the client has already been sent an invalidation for the key. */
  changed: Map<string, boolean> | 'all';
}

interface Change {
  readonly key: Buffer;
  /** The client that changed the key. Undefined if several clients did, or no local client did. */
  readonly by: Session | undefined;
}

interface ClientTrackingDependencies {
  readonly clients: Clients;
  readonly pubsub: PubSub;
  readonly settings: Settings;
  readonly system: System;
}

export class ClientTracking implements Subscriber {
  readonly #clients: Clients;
  readonly #settings: Settings;
  readonly #pubsub: PubSub;
  readonly #timers: Timers;
  /** Maps each tracked key to the ids of the clients that have read it. */
  readonly #readers = new LinkedMap<string, Set<number>>();
  readonly #tracking = new Map<number, Client>();
  /** For each client id, the function that removes its `onDisconnect` listener. */
  readonly #listenerRemovers = new Map<number, () => void>();
  /**
   * Whether this node subscribes to its peers' key changes. `#subscribed` resolves once all have
   * confirmed.
   */
  #isSubscribed = false;
  #subscribed: MaybePromise<void> = undefined;
  /** Clients in broadcast mode. */
  readonly #broadcast = new Set<Client>();
  /** Changes to send to the broadcast clients at the end of the current tick. */
  #pendingBroadcasts = new Map<string, Change>();
  readonly #watches = new Set<ChangeWatch>();
  #itemCount = 0;
  #isEvictionScheduled = false;

  constructor({ clients, settings, pubsub, system }: ClientTrackingDependencies) {
    this.#clients = clients;
    this.#settings = settings;
    this.#pubsub = pubsub;
    this.#timers = system.timers;
    settings.onChange('tracking-table-max-keys', () => this.#evictExcessKeys());
  }

  /** The tracked keys, the pairs of key and reader, and the distinct BCAST prefixes. */
  totals(): { readonly keys: number; readonly items: number; readonly prefixes: number } {
    const prefixes = [...this.#broadcast].flatMap(({ session }) => session.caching?.prefixes ?? []);
    return {
      keys: this.#readers.size,
      items: this.#itemCount,
      prefixes: new Set(prefixes.map(mapKey)).size,
    };
  }

  /** Number of clients with tracking enabled, in any mode. */
  get count(): number {
    return this.#tracking.size;
  }

  /** Returns the number of clients tracking the key. */
  readerCount(key: Buffer): number {
    return this.#readers.get(mapKey(key))?.size ?? 0;
  }

  /** True if a local client or a peer must be notified of key changes. */
  get isActive(): boolean {
    return this.#tracking.size > 0 || this.#pubsub.topics.has('changes');
  }

  /**
   * Enables tracking for a client. Resolves once every live peer is sending its key changes here.
   */
  enable(client: Client, caching: TrackingState): MaybePromise<void> {
    const { session } = client;
    if (session.caching === undefined) {
      const removeListener = session.onDisconnect(() => this.end(client));
      this.#listenerRemovers.set(session.id, removeListener);
    }
    session.caching = caching;
    this.#tracking.set(session.id, client);
    if (caching.mode === 'bcast') this.#broadcast.add(client);
    if (!this.#isSubscribed) {
      this.#isSubscribed = true;
      this.#subscribed = this.#pubsub.subscribe('changes', [invalidationTopic], this, () => false);
    }
    return this.#subscribed;
  }

  end(client: Client): void {
    const { session } = client;
    session.caching = undefined;
    this.#listenerRemovers.get(session.id)?.();
    this.#listenerRemovers.delete(session.id);
    this.#broadcast.delete(client);
    if (!this.#tracking.delete(session.id) || this.#tracking.size > 0) return;
    this.#clearReaders();
    // Another client may enable tracking while the subscription is still propagating to the peers.
    void andThen(this.#subscribed, () => {
      if (this.#tracking.size > 0 || !this.#isSubscribed) return;
      this.#isSubscribed = false;
      this.#pubsub.unsubscribe('changes', [invalidationTopic], this);
    });
  }

  /** Tracks the keys of a read-only command as it starts. The key buffers are borrowed. */
  trackReads(session: Session, keys: readonly Buffer[]): void {
    if (!tracksReads(session)) return;
    const collected = session.caching?.collected;
    for (const key of keys) {
      if (collected === undefined) this.#add(mapKey(key), session.id);
      else collected.add(mapKey(key));
    }
    this.#evictExcessKeys(keys.length);
  }

  isReader({ id }: Session, key: Buffer): boolean {
    return this.#readers.get(mapKey(key))?.has(id) === true;
  }

  /** Records key changes until `reply` resolves or rejects. */
  watch({ id }: Session, reply: MaybePromise<unknown>): ChangeWatch {
    const watch = { clientId: id, changed: new Map<string, boolean>() };
    this.#watches.add(watch);
    const end = (): void => void this.#watches.delete(watch);
    runWithCallbacks(() => reply, end, end);
    return watch;
  }

  /**
   * Tracks keys that another node read for the client. A change can be announced before that node
   * answers, so a key that changed during `watch` is invalidated right after the reply instead.
   */
  trackRemoteReads({ clientId: id, changed }: ChangeWatch, keys: readonly Buffer[]): void {
    const client = this.#tracking.get(id);
    if (client === undefined) return;
    for (const key of keys) {
      const text = mapKey(key);
      const wasNotified = changed === 'all' ? false : changed.get(text);
      // On a redirect connection, the earlier invalidation was not ordered after the reply.
      const isRedirected = client.session.caching?.redirect !== 0;
      if (wasNotified === undefined) this.#add(text, id);
      else if (!wasNotified || isRedirected) this.#sendInvalidation(client, [key]);
    }
    this.#evictExcessKeys(keys.length);
  }

  #add(text: string, id: number): void {
    const readers = this.#readers.get(text) ?? new Set();
    const before = readers.size;
    if (before === 0) this.#readers.set(text, readers);
    // Disconnected readers of a key that never changes would otherwise accumulate.
    if (before >= 2 * this.#tracking.size) {
      for (const reader of readers) if (!this.#tracking.has(reader)) readers.delete(reader);
    }
    readers.add(id);
    this.#itemCount += readers.size - before;
  }

  #clearReaders(): void {
    this.#readers.clear();
    this.#itemCount = 0;
  }

  /**
   * A client of this node changed a key, or the key expired. `isUnread` means that the client was
   * not tracking the key when it wrote, so any value that it has read since includes the change.
   */
  changed(key: Buffer, by: Session | undefined, isUnread = false): void {
    this.#pubsub.publishRemotely('changes', invalidationTopic, Buffer.concat([Buffer.of(0), key]));
    this.#invalidate(key, by, isUnread);
  }

  /** Invalidates all keys on all nodes, as required after a database is flushed. */
  flushed(): void {
    this.#pubsub.publishRemotely('changes', invalidationTopic, invalidateAllMessage);
    this.#invalidateAll();
  }

  /** Handles a change notification from a peer. */
  push(message: Reply): void {
    if (!Buffer.isBuffer(message)) return;
    if (message[0] === invalidateAllMessage[0]) this.#invalidateAll();
    else this.#invalidate(message.subarray(1), undefined);
  }

  #invalidate(key: Buffer, by: Session | undefined, isUnread = false): void {
    const text = mapKey(key);
    const exceptId = isUnread || by?.caching?.noLoop === true ? by?.id : undefined;
    for (const watch of this.#watches) {
      const { clientId, changed } = watch;
      if (changed === 'all' || changed.has(text)) continue;
      changed.set(text, clientId !== exceptId && this.#readers.get(text)?.has(clientId) === true);
      if (changed.size > maxWatchedChanges) watch.changed = 'all';
    }
    this.#notifyReaders(key, text, exceptId);
    if (this.#broadcast.size === 0) return;
    if (this.#pendingBroadcasts.size === 0) void endOfTick.then(() => this.#flushBroadcasts());
    const before = this.#pendingBroadcasts.get(text);
    const hasSingleWriter = before === undefined || before.by === by;
    this.#pendingBroadcasts.set(text, {
      key: fromMapKey(text),
      by: hasSingleWriter ? by : undefined,
    });
  }

  /**
   * Sends an invalidation to every reader of the key except `exceptId`. That client stays tracked,
   * because it may have read the new value.
   */
  #notifyReaders(key: Buffer, text: string, exceptId: number | undefined): void {
    const readers = this.#readers.get(text);
    if (readers === undefined) return;
    this.#readers.delete(text);
    this.#itemCount -= readers.size;
    for (const id of readers) {
      const client = this.#tracking.get(id);
      // A client that has switched to BCAST still has entries from its previous mode.
      if (client === undefined || this.#broadcast.has(client)) continue;
      if (id === exceptId) this.#add(text, id);
      else this.#sendInvalidation(client, [key]);
    }
  }

  #flushBroadcasts(): void {
    const changes = [...this.#pendingBroadcasts.values()].sort((a, b) => a.key.compare(b.key));
    this.#pendingBroadcasts = new Map();
    for (const client of this.#broadcast) {
      const { prefixes = [], noLoop = false } = client.session.caching ?? {};
      const relevant = noLoop ? changes.filter(({ by }) => by !== client.session) : changes;
      for (const prefix of prefixes.length === 0 ? noPrefix : prefixes) {
        const keys = relevant.map(({ key }) => key).filter((key) => hasPrefix(key, prefix));
        if (keys.length > 0) this.#sendInvalidation(client, keys);
      }
    }
  }

  #invalidateAll(): void {
    this.#clearReaders();
    for (const client of this.#tracking.values()) this.#sendInvalidation(client, null);
  }

  /** Sends an invalidation to the client or its redirect target. Null invalidates all keys. */
  #sendInvalidation(client: Client, keys: readonly Buffer[] | null): void {
    const { caching } = client.session;
    if (caching === undefined) return;
    const { redirect } = caching;
    const target = redirect === 0 ? client : this.#clients.byId(redirect);
    if (target === undefined) {
      if (client.session.protocol === 3) {
        client.pushAfterReplies(new PushReply(['tracking-redir-broken', redirect]));
      }
    } else if (target.session.protocol === 3) {
      target.pushAfterReplies(new PushReply(['invalidate', keys]));
    } else if (redirect !== 0 && isSubscribed(target.session)) {
      target.pushAfterReplies(new PushReply(['message', invalidateChannel, keys]));
    }
  }

  /**
   * Enforces tracking-table-max-keys. As in Redis, an evicted key is invalidated on its clients.
   */
  #evictExcessKeys(maxEvictions: number = evictionsPerTick): void {
    const maxKeys = this.#settings.number('tracking-table-max-keys');
    if (maxKeys === 0) return;
    const readers = this.#readers;
    const target = Math.max(maxKeys, readers.size - maxEvictions);
    while (readers.size > target && readers.oldest !== undefined) {
      const { key } = readers.oldest;
      this.#notifyReaders(fromMapKey(key), key, undefined);
    }
    if (readers.size <= maxKeys || this.#isEvictionScheduled) return;
    this.#isEvictionScheduled = true;
    this.#timers.soon(() => {
      this.#isEvictionScheduled = false;
      this.#evictExcessKeys();
    });
  }
}

function hasPrefix(key: Buffer, prefix: Buffer): boolean {
  return key.subarray(0, prefix.length).equals(prefix);
}

/** True if the keys that the current command reads have to be tracked. */
export function tracksReads({ caching }: Session): boolean {
  if (caching === undefined || caching.mode === 'bcast') return false;
  return caching.mode === 'optin' ? caching.next === 'yes' : caching.next !== 'no';
}

/**
 * Resets CLIENT CACHING after the command or transaction that it applies to. A script or EXEC may
 * read keys until it has executed, and no other command of the connection starts before then.
 */
export function resetCachingAfter(
  session: Session,
  { fullName, isScript }: { readonly fullName: string; readonly isScript: boolean },
  reply: MaybePromise<Reply>,
): void {
  if (session.queue !== undefined || fullName.startsWith('client|')) return;
  const reset = (): void => {
    if (session.caching !== undefined) session.caching.next = undefined;
  };
  const readsLater = (isScript || fullName === 'exec') && isPromise(reply) && !isExpected(reply);
  if (readsLater) reply.then(reset, reset);
  else reset();
}
