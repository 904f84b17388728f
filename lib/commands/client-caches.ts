/**
 * Client-side caching: which clients keep what they have read, and are told when it changes.
 *
 * By default the node remembers the keys that a client reads, and tells it once when one of them
 * changes; in broadcast mode a client hears of every key with its prefixes, of those that change
 * together in one message for each prefix. Over a ring a node with such clients has the other
 * members send it the keys that they change, and hears that all have changed where some of that may
 * have been lost (pubsub/ring-peers.ts) or never told (`untold-changes.ts`).
 *
 * Invariant: an answer that was read before a change leaves before the news of that change, so a
 * client never keeps an old value for good.
 */
import { fromMapKey, mapKey } from '../base/bytes.ts';
import { after, type Later } from '../base/later.ts';
import { LinkedMap } from '../base/linked-map.ts';
import { PushReply, type Reply } from '../protocol/reply.ts';
import { allChanged, changesTopic } from '../pubsub/channels.ts';
import type { PubSub } from '../pubsub/pubsub.ts';
import type { Subscriber } from '../pubsub/topics.ts';
import type { Client, Clients, Settings } from './ports.ts';
import type { Session } from './session.ts';
import { isSubscribed } from './subscribed.ts';

export type CachingMode = 'default' | 'optin' | 'optout' | 'bcast';

/** CLIENT TRACKING ON, with its options. */
export interface Caching {
  readonly mode: CachingMode;
  readonly prefixes: readonly Buffer[];
  readonly noLoop: boolean;
  /** The id of the client that is told instead; 0: this one. */
  readonly redirect: number;
  /** What CLIENT CACHING has said for the next command. */
  next: 'yes' | 'no' | undefined;
}

/** Where clients of RESP2 listen for a client that redirects to them. */
const invalidateChannel = Buffer.from('__redis__:invalidate');
/** What follows it runs as soon as the present turn is over. */
const turnOver = Promise.resolve();
const noPrefix: readonly Buffer[] = [Buffer.alloc(0)];

interface Change {
  readonly key: Buffer;
  /** Left out: several clients, one of another node, or none. */
  readonly by: Session | undefined;
}

export class ClientCaches implements Subscriber {
  readonly #clients: Clients;
  readonly #settings: Settings;
  readonly #pubsub: PubSub;
  /** Ids of clients, by the keys that they have read. */
  readonly #readers = new LinkedMap<string, Set<number>>();
  readonly #tracking = new Map<number, Client>();
  /** By the id of a client: what takes back its `onLeave`. */
  readonly #stays = new Map<number, () => void>();
  /** Whether other members are to send their changes, and when all of them do. */
  #isListening = false;
  #heard: Later<void> = undefined;
  /** Clients in broadcast mode. */
  readonly #broadcast = new Set<Client>();
  /** They hear of these when the turn is over. */
  #changed = new Map<string, Change>();

  constructor(clients: Clients, settings: Settings, pubsub: PubSub) {
    this.#clients = clients;
    this.#settings = settings;
    this.#pubsub = pubsub;
  }

  /** How many clients keep what they read, or hear of all. */
  get count(): number {
    return this.#tracking.size;
  }

  /** How many clients are remembered as readers of the key. */
  readersOf(key: Buffer): number {
    return this.#readers.get(mapKey(key))?.size ?? 0;
  }

  /** Whether changes have to be told, here or to other members. */
  get isOn(): boolean {
    return this.#tracking.size > 0 || this.#pubsub.topics.has('changes');
  }

  /** Settles once the changes of all members that are up arrive. */
  begin(client: Client, caching: Caching): Later<void> {
    const { session } = client;
    if (session.caching === undefined) {
      const stays = session.onLeave(() => this.end(client));
      this.#stays.set(session.id, stays);
    }
    session.caching = caching;
    this.#tracking.set(session.id, client);
    if (caching.mode === 'bcast') this.#broadcast.add(client);
    if (!this.#isListening) {
      this.#isListening = true;
      this.#heard = this.#pubsub.subscribe('changes', [changesTopic], this, () => false);
    }
    return this.#heard;
  }

  end(client: Client): void {
    const { session } = client;
    session.caching = undefined;
    this.#stays.get(session.id)?.();
    this.#stays.delete(session.id);
    this.#broadcast.delete(client);
    if (!this.#tracking.delete(session.id) || this.#tracking.size > 0) return;
    this.#readers.clear();
    // Another client may begin while the subscription of the last one is still told around.
    void after(this.#heard, () => {
      if (this.#tracking.size > 0 || !this.#isListening) return;
      this.#isListening = false;
      this.#pubsub.unsubscribe('changes', [changesTopic], this);
    });
  }

  /** A command that only reads begins. The keys are borrowed. */
  reads({ id, caching }: Session, keys: readonly Buffer[]): void {
    if (caching === undefined || caching.mode === 'bcast') return;
    if (caching.mode === 'optin' && caching.next !== 'yes') return;
    if (caching.mode === 'optout' && caching.next === 'no') return;
    for (const key of keys) {
      const text = mapKey(key);
      const readers = this.#readers.get(text);
      if (readers === undefined) this.#readers.set(text, new Set([id]));
      else this.#add(readers, id);
    }
    this.#forgetBeyondLimit();
  }

  /** Of a key that never changes, readers that have gone would stay for good. */
  #add(readers: Set<number>, id: number): void {
    readers.add(id);
    if (readers.size <= 2 * this.#tracking.size) return;
    for (const reader of readers) if (!this.#tracking.has(reader)) readers.delete(reader);
  }

  /** A key has changed by the hand of a client of this node, or by itself. */
  changed(key: Buffer, by: Session | undefined): void {
    this.#pubsub.sendElsewhere('changes', changesTopic, Buffer.concat([Buffer.of(0), key]));
    this.#invalidate(key, by);
  }

  /** A database was emptied. */
  flushed(): void {
    this.#pubsub.sendElsewhere('changes', changesTopic, allChanged);
    this.#invalidateAll();
  }

  /** From another member. */
  push(message: Reply): void {
    if (!Buffer.isBuffer(message)) return;
    if (message[0] === allChanged[0]) this.#invalidateAll();
    else this.#invalidate(message.subarray(1), undefined);
  }

  #invalidate(key: Buffer, by: Session | undefined): void {
    const text = mapKey(key);
    this.#tellReaders(key, text, by);
    if (this.#broadcast.size === 0) return;
    if (this.#changed.size === 0) void turnOver.then(() => this.#tellChanged());
    const before = this.#changed.get(text);
    const isByOne = before === undefined || before.by === by;
    this.#changed.set(text, { key: fromMapKey(text), by: isByOne ? by : undefined });
  }

  #tellReaders(key: Buffer, text: string, by: Session | undefined): void {
    const readers = this.#readers.get(text);
    this.#readers.delete(text);
    // It is not told, and may have read the key by a request behind the write: it stays a reader.
    if (by?.caching?.noLoop === true && readers?.delete(by.id) === true) {
      this.#readers.set(text, new Set([by.id]));
    }
    for (const id of readers ?? []) this.#tell(this.#tracking.get(id), [key], by);
  }

  #tellChanged(): void {
    const changes = [...this.#changed.values()].sort((a, b) => a.key.compare(b.key));
    this.#changed = new Map();
    for (const client of this.#broadcast) {
      const { prefixes = [], noLoop = false } = client.session.caching ?? {};
      const heard = noLoop ? changes.filter(({ by }) => by !== client.session) : changes;
      for (const prefix of prefixes.length === 0 ? noPrefix : prefixes) {
        const keys = heard.map(({ key }) => key).filter((key) => hasPrefix(key, prefix));
        if (keys.length > 0) this.#tell(client, keys, undefined);
      }
    }
  }

  #invalidateAll(): void {
    this.#readers.clear();
    for (const client of this.#tracking.values()) this.#tell(client, null, undefined);
  }

  /** `keys` null: all. */
  #tell(client: Client | undefined, keys: readonly Buffer[] | null, by: Session | undefined): void {
    const caching = client?.session.caching;
    if (client === undefined || caching === undefined) return;
    if (caching.noLoop && client.session.id === by?.id) return;
    const { redirect } = caching;
    const target = redirect === 0 ? client : this.#clients.byId(redirect);
    if (target === undefined) {
      if (client.session.protocol === 3) {
        client.pushBehind(new PushReply(['tracking-redir-broken', redirect]));
      }
    } else if (target.session.protocol === 3) {
      target.pushBehind(new PushReply(['invalidate', keys]));
    } else if (redirect !== 0 && isSubscribed(target.session)) {
      target.pushBehind(new PushReply(['message', invalidateChannel, keys]));
    }
  }

  /** As in Redis: the clients forget some key, and so may the node. */
  #forgetBeyondLimit(): void {
    const keysMax = this.#settings.number('tracking-table-max-keys');
    if (keysMax === 0) return;
    const readers = this.#readers;
    while (readers.size > keysMax && readers.oldest !== undefined) {
      const { key } = readers.oldest;
      this.#tellReaders(fromMapKey(key), key, undefined);
    }
  }
}

function hasPrefix(key: Buffer, prefix: Buffer): boolean {
  return key.subarray(0, prefix.length).equals(prefix);
}

/** What a command says for the next one lasts until that has begun, or the EXEC behind it. */
export function commandBegan(session: Session, name: string): void {
  const { caching } = session;
  if (caching?.next === undefined || session.queue !== undefined) return;
  if (!name.startsWith('client|')) caching.next = undefined;
}
