/**
 * Publishes key changes as client-side caching invalidations (`client-tracking.ts`) and as Redis
 * keyspace notifications. `key-effects.ts` calls the notifier for every write, so handlers do not
 * need to. `eventsByUpdateKind` maps each kind of write to its events.
 *
 * The node that coordinated a write publishes its events, once the write is visible to reads.
 */

import type { System } from '../../base/runtime/interfaces.ts';
import type { PubSub } from '../../cluster/pubsub/pubsub.ts';
import type { Update, UpdateKind } from '../../model/strings/update.ts';
import type { UpdateResult } from '../../replication/operations/coordinator.ts';
import type { Clients } from '../session/clients.ts';
import type { Session } from '../session/session.ts';
import type { Settings } from '../settings/settings.ts';
import { ClientTracking } from './client-tracking.ts';
import { MissedInvalidations } from './missed-invalidations.ts';

/** A keyspace event. `letter` identifies its class in notify-keyspace-events. */
export interface KeyEvent {
  readonly letter: string;
  readonly name: string;
}

type UpdateOf = { readonly [U in Update as U['kind']]: U };
type Events = readonly KeyEvent[];

const generic = (name: string): KeyEvent => ({ letter: 'g', name });
const string = (name: string): KeyEvent => ({ letter: '$', name });

/** Event constructors for the collection types. */
export const hashEvent = (name: string): KeyEvent => ({ letter: 'h', name });
export const setEvent = (name: string): KeyEvent => ({ letter: 's', name });
export const sortedSetEvent = (name: string): KeyEvent => ({ letter: 'z', name });
export const listEvent = (name: string): KeyEvent => ({ letter: 'l', name });
export const streamEvent = (name: string): KeyEvent => ({ letter: 't', name });

export const keyEvents = {
  del: generic('del'),
  expire: generic('expire'),
  renameFrom: generic('rename_from'),
  renameTo: generic('rename_to'),
  moveFrom: generic('move_from'),
  moveTo: generic('move_to'),
  copyTo: generic('copy_to'),
  set: string('set'),
  expired: { letter: 'x', name: 'expired' },
  evicted: { letter: 'e', name: 'evicted' },
  new: { letter: 'n', name: 'new' },
  keymiss: { letter: 'm', name: 'keymiss' },
} as const satisfies { readonly [name: string]: KeyEvent };

/** The keyspace events that each kind of update emits when it changes a key. */
const eventsByUpdateKind: {
  readonly [K in UpdateKind]: (update: UpdateOf[K], result: UpdateResult) => Events;
} = {
  set: ({ expireAtMs }) =>
    expireAtMs === 'keep' || expireAtMs === 0 ? [keyEvents.set] : [keyEvents.set, keyEvents.expire],
  append: () => [string('append')],
  'set-range': () => [string('setrange')],
  'set-bit': () => [string('setbit')],
  increment: () => [string('incrby')],
  'increment-float': () => [string('incrbyfloat')],
  expire: (_, { after }) => [after === undefined ? keyEvents.del : keyEvents.expire],
  persist: () => [generic('persist')],
  delete: () => [keyEvents.del],
};

export function eventsOfUpdate<K extends UpdateKind>(
  update: UpdateOf[K],
  result: UpdateResult,
): Events {
  return eventsByUpdateKind[update.kind as K](update, result);
}

/** The event classes that `A` expands to in notify-keyspace-events. */
export const standardEventClasses = 'g$lshzxetd';

interface NotifierDependencies {
  readonly clients: Clients;
  readonly pubsub: PubSub;
  readonly settings: Settings;
  readonly system: System;
  routingVersion(): number;
}

export class KeyspaceNotifier {
  readonly caches: ClientTracking;
  readonly #missedInvalidations: MissedInvalidations;
  readonly #pubsub: PubSub;

  constructor(deps: NotifierDependencies) {
    const { settings, pubsub } = deps;
    this.caches = new ClientTracking(deps);
    this.#missedInvalidations = new MissedInvalidations(deps, () => this.caches.flushed());
    this.#pubsub = pubsub;
    const read = (): void => {
      const classes = settings.text('notify-keyspace-events').replace('A', standardEventClasses);
      pubsub.setNodeSubscription('events', Buffer.from(classes));
    };
    settings.onChange('notify-keyspace-events', read);
    read();
  }

  /** True if keyspace notifications or client tracking are in use. */
  get isActive(): boolean {
    return this.#pubsub.topics.has('events') || this.caches.isActive;
  }

  /**
   * Returns the event classes enabled on any member, so that its subscribers see the writes of all
   * nodes.
   */
  #classes(): string {
    let classes = '';
    for (const { name } of this.#pubsub.topics.of('events')) classes += name.toString('latin1');
    return classes;
  }

  isEventEnabled({ letter }: KeyEvent): boolean {
    return this.#classes().includes(letter);
  }

  /**
   * Publishes events and invalidations for a key. `by` is the client that changed it, or undefined
   * if it expired. See `ClientTracking.changed`.
   */
  changed(
    db: number,
    key: Buffer,
    events: Events,
    by: Session | undefined,
    isUnread = false,
  ): void {
    this.publishEvents(db, key, events);
    if (this.caches.isActive) this.caches.changed(key, by, isUnread);
  }

  /**
   * Reports that keys may have changed without an invalidation being sent, for the given reason.
   */
  reportPossibleMiss(change: 'uncertainWrite' | 'expiryLeftToOthers'): void {
    if (this.caches.isActive) this.#missedInvalidations[change]();
  }

  /** Publishes keyspace notifications. `key` needs to stay valid only during the call. */
  publishEvents(db: number, key: Buffer, events: Events): void {
    const classes = this.#classes();
    for (const { letter, name } of events) {
      if (!classes.includes(letter)) continue;
      if (classes.includes('K')) {
        const channel = Buffer.concat([Buffer.from(`__keyspace@${db}__:`), key]);
        this.#pubsub.publish('channel', channel, Buffer.from(name));
      }
      if (classes.includes('E')) {
        this.#pubsub.publish('channel', Buffer.from(`__keyevent@${db}__:${name}`), key);
      }
    }
  }
}
