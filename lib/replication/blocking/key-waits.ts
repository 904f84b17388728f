/**
 * Tracks this node's blocked clients (BLPOP, XREAD BLOCK, ...). Clients that wait for the same data
 * share a `KeyWatch`, which has one standing registration with the key's coordinator
 * (wait-queues.ts). The watch outlives its clients for a few seconds, so a worker that repeats its
 * command causes no messages. It registers again when the coordinator changes or may have lost the
 * registration.
 */

import { emptyBytes, mapKey } from '../../base/bytes.ts';
import { andThen, type MaybePromise, noop } from '../../base/maybe-promise.ts';
import type { Timer } from '../../base/runtime/interfaces.ts';
import { peerKinds } from '../../cluster/transport/peer-messages.ts';
import type { PeerId } from '../../cluster/transport/transport.ts';
import type { KeyLocator } from '../../storage/records/record-key.ts';
import { copyRecordKey, type RecordKey } from '../../storage/records/record-key.ts';
import type { LeadershipView, PeerCallDeps, TermsView } from '../quorum/deps.ts';
import { ownerRoutes } from '../quorum/routes.ts';
import { BlockedClient, EventCounter, KeyWatch } from './key-watch.ts';
import { ReadCoalescer } from './read-coalescer.ts';
import { RetryPacer } from './retry-pacer.ts';
import {
  encodeWaitJoin,
  encodeWaitLeave,
  encodeWakeupReply,
  type Wakeup,
} from './wait-messages.ts';
import type { WaitQueues } from './wait-queues.ts';

/** Interval between checks for a change of coordinator. */
const tickMs = 200;
/** Interval at which registrations are renewed, in case a coordinator has lost them. */
const renewMs = 10_000;
/** With many keys, the renewal interval grows so that each key gets at least this much time. */
const renewMsPerKey = 5;
/**
 * Renewals are spread over the interval. Each check handles its proportional share plus this many.
 */
const spareRenewals = 20;
/** A coordinator removes a registration after this many renewal intervals. */
const lifetimeIntervals = 3;
/** Delay before retrying a failed attempt. */
const retryDelayMs = 200;
/** A client confirms its keys after this long, which bounds the delay from a missed change. */
export const confirmAfterMs = 2000;
/** How long a watch outlives its last client. */
export const lingerMs = 5000;
/** Maximum number of watches without clients. Beyond that, a watch ends with its last client. */
export const maxIdleWatches = 4096;
const noOwner = -1;

export interface WaitRequest {
  readonly db: number;
  readonly keys: readonly Buffer[];
  /** See `WaitRegistration`. */
  readonly queue: string | undefined;
  /** Identifies the database and quorum settings. Clients share reads only within a scope. */
  readonly scope: string;
  /** For streams, the ID after which each key is read. */
  readonly positions: readonly Buffer[] | undefined;
}

export interface KeyWaitHandle {
  readonly client: BlockedClient;
  /** True once the client has relied on presumptions for `confirmAfterMs`. */
  isConfirmationDue: boolean;
  /** Returns the same text for all clients to which a read of that key is equivalent. */
  watchId(index: number): string;
  /** Registers the keys if necessary, and resolves when the client may have keys to read. */
  sleep(): PromiseLike<void>;
  end(): void;
}

/** A watch with the state of its registration. */
interface Subscription extends PacedTask {
  readonly id: string;
  readonly watch: KeyWatch;
  readonly recordKey: RecordKey;
  readonly queue: string | undefined;
  /** Identifies the registration with `owner`. */
  number: number;
  owner: number;
  /** `unsure` means that the join message may have been lost. */
  state: 'absent' | 'joining' | 'joined' | 'unsure';
  /** Number of join messages so far. Only the reply to the latest one counts. */
  joins: number;
  joinedAtMs: number;
  renewAtMs: number;
}

interface PacedTask {
  readonly keys: readonly unknown[];
  /** Starts the task, or returns false if it is no longer needed. */
  run(): boolean;
}

interface KeyWaitDeps extends PeerCallDeps {
  readonly locator: KeyLocator;
  readonly leadership: Pick<LeadershipView, 'stalledSince'>;
  readonly terms: Pick<TermsView, 'hasChangedWithin'>;
}

export class KeyWaits {
  readonly reads = new ReadCoalescer();
  readonly #deps: KeyWaitDeps;
  readonly #queues: WaitQueues;
  readonly #events = new EventCounter();
  readonly #byId = new Map<string, Subscription>();
  readonly #byNumber = new Map<number, Subscription>();
  /** The subscriptions without clients, and when the last one left. */
  readonly #idle = new Map<Subscription, number>();
  /** Clients that started without reading their keys, oldest first. */
  readonly #presuming = new Set<KeyWaitHandle>();
  readonly #pacer: RetryPacer<PacedTask>;
  #timer: Timer | undefined;
  #isStopped = false;

  constructor(deps: KeyWaitDeps, queues: WaitQueues) {
    this.#deps = deps;
    this.#queues = queues;
    this.#pacer = new RetryPacer(deps.system, (task) => task.run());
  }

  /** Number of watched keys. */
  get count(): number {
    return this.#byId.size;
  }

  /** True if the request need not read all its keys before it blocks. */
  isAnyLikelyEmpty(request: WaitRequest): boolean {
    if (this.#byId.size === 0) return false;
    const idOf = watchIdsOf(request);
    return request.keys.some((_, at) => this.#byId.get(idOf(at))?.watch.isLikelyEmpty);
  }

  /** Adds a client. `hasTried` is true if its command has already found all keys empty. */
  begin(request: WaitRequest, hasTried: boolean): KeyWaitHandle {
    const { clock, timers } = this.#deps.system;
    const idOf = watchIdsOf(request);
    const subscriptions = request.keys.map((_, at) => this.#subscribe(idOf(at), request, at));
    const watches = subscriptions.map(({ watch }) => watch);
    const client = new BlockedClient(this.#events, watches, clock.monotonicMs(), hasTried);
    let retryTimer: Timer | undefined;
    const retry: PacedTask = {
      keys: request.keys,
      run: () => {
        retryTimer = undefined;
        client.retryFailedKeys();
        return true;
      },
    };
    const handle: KeyWaitHandle = {
      client,
      isConfirmationDue: false,
      watchId: (index) => (subscriptions[index] as Subscription).id,
      sleep: () => {
        this.#finishPaced(retry, subscriptions);
        if (client.hasFailedKeys())
          retryTimer ??= timers.after(retryDelayMs, () => this.#pacer.add(retry));
        const wakeup = client.sleep();
        for (const one of subscriptions) if (one.state === 'absent') this.#join(one);
        return wakeup;
      },
      end: () => {
        retryTimer?.cancel();
        this.#pacer.remove(retry);
        this.#presuming.delete(handle);
        this.#finishPaced(retry, subscriptions);
        client.leave();
        for (const one of subscriptions) this.#releaseIfIdle(one);
      },
    };
    if (!hasTried) this.#presuming.add(handle);
    this.#timer ??= timers.every(tickMs, () => this.#tick());
    return handle;
  }

  /** Handles a message from a key's coordinator, and returns the reply. */
  handleWakeup(from: PeerId, { number, recordKey, step }: Wakeup): MaybePromise<Buffer> {
    const subscription = this.#byNumber.get(number);
    // Numbers repeat after a restart.
    if (subscription?.recordKey.id !== recordKey.id) {
      if (step.kind !== 'end') this.#sendLeave(from, number, recordKey);
      return emptyBytes;
    }
    const { watch } = subscription;
    if (step.kind === 'offer') {
      const nowMs = this.#deps.system.clock.monotonicMs();
      return encodeWakeupReply(watch.offer(step.count).map((sinceMs) => nowMs - sinceMs));
    }
    if (step.kind === 'wake')
      return andThen(watch.wake(step.count), (unused) => encodeWakeupReply([unused]));
    // After a process pause, thousands of registrations may have ended. `#tick` paces their renewal.
    if (this.#deps.leadership.stalledSince(subscription.joinedAtMs)) return emptyBytes;
    if (step.kind === 'end') this.#onEnded(subscription, step.count, step.changedAtMs);
    return emptyBytes;
  }

  stop(): void {
    this.#isStopped = true;
    for (const subscription of this.#idle.keys()) this.#drop(subscription);
  }

  #subscribe(id: string, request: WaitRequest, at: number): Subscription {
    const known = this.#byId.get(id);
    if (known !== undefined) {
      if (known.watch.interests.size === 0) this.#idle.delete(known);
      return known;
    }
    const { db, keys, queue } = request;
    const recordKey = copyRecordKey(this.#deps.locator.locate(db, keys[at] as Buffer));
    const subscription: Subscription = {
      id,
      watch: new KeyWatch(this.#events, queue !== undefined),
      recordKey,
      queue,
      number: 0,
      owner: noOwner,
      state: 'absent',
      joins: 0,
      joinedAtMs: 0,
      renewAtMs: 0,
      keys: [recordKey],
      run: () => {
        if (subscription.state === 'absent') return false;
        this.#join(subscription);
        return true;
      },
    };
    this.#byId.set(id, subscription);
    return subscription;
  }

  #finishPaced(retry: PacedTask, subscriptions: readonly Subscription[]): void {
    if (!this.#pacer.hasRetriesInFlight) return;
    this.#pacer.finish(retry);
    for (const one of subscriptions) if (one.state !== 'joining') this.#pacer.finish(one);
  }

  #releaseIfIdle(subscription: Subscription): void {
    const { watch } = subscription;
    if (watch.interests.size > 0) return;
    if (watch.isPresumedEmpty() && this.#idle.size < maxIdleWatches && !this.#isStopped)
      this.#idle.set(subscription, this.#deps.system.clock.monotonicMs());
    else this.#drop(subscription);
  }

  #drop(subscription: Subscription): void {
    this.#leave(subscription);
    this.#byId.delete(subscription.id);
    this.#idle.delete(subscription);
    this.#pacer.remove(subscription);
    if (this.#byId.size > 0) return;
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  #join(subscription: Subscription): void {
    const { ring, settings, system, transport } = this.#deps;
    const { recordKey, queue, watch } = subscription;
    const owner = this.#ownerOf(recordKey);
    if (owner !== subscription.owner) {
      this.#leave(subscription);
      subscription.owner = owner;
      subscription.number = this.#events.next();
      this.#byNumber.set(subscription.number, subscription);
    }
    const { number } = subscription;
    const clockMs = system.clock.monotonicMs();
    const intervalMs = this.#renewalIntervalMs();
    subscription.state = 'joining';
    subscription.joinedAtMs = clockMs;
    subscription.renewAtMs = clockMs + intervalMs;
    subscription.joins += 1;
    const { joins } = subscription;
    const finish = (isJoined: boolean): void => {
      if (subscription.joins !== joins || subscription.state !== 'joining') return;
      subscription.state = isJoined ? 'joined' : 'unsure';
      watch.setRegistered(isJoined);
    };
    if (owner === ring.self) {
      this.#joinLocally(subscription);
      finish(true);
      return;
    }
    const lifetimeMs = lifetimeIntervals * intervalMs;
    const body = encodeWaitJoin({
      number,
      recordKey,
      queue,
      clockMs,
      lifetimeMs,
    });
    transport.call(ring.idOf(owner), peerKinds.joinWait, body, settings().timeoutMs).listen(
      () => finish(true),
      () => finish(false),
    );
  }

  #joinLocally(subscription: Subscription): void {
    const { number, queue, recordKey, watch } = subscription;
    this.#queues.join(recordKey.id, {
      id: `:${number}`,
      queue,
      expiresAtMs: Number.POSITIVE_INFINITY,
      offer: (count) => watch.offer(count),
      wake: (count) => watch.wake(count),
      end: (count, atMs) => {
        if (subscription.number !== number || subscription.state === 'absent') return;
        // The registration may have been renewed since it ended.
        this.#leave(subscription);
        this.#onEnded(subscription, count, atMs);
      },
    });
  }

  /** The watch registers again when one of its clients has found nothing and sleeps. */
  #onEnded(subscription: Subscription, count: number, changedAtMs: number): void {
    this.#forgetRegistration(subscription);
    subscription.watch.end(count, changedAtMs);
    this.#releaseIfIdle(subscription);
  }

  #leave(subscription: Subscription): void {
    const { ring } = this.#deps;
    const { number, owner, recordKey } = subscription;
    if (owner === ring.self) this.#queues.leave(recordKey.id, `:${number}`);
    else if (owner !== noOwner) this.#sendLeave(ring.idOf(owner), number, recordKey);
    this.#forgetRegistration(subscription);
  }

  #forgetRegistration(subscription: Subscription): void {
    this.#byNumber.delete(subscription.number);
    subscription.owner = noOwner;
    subscription.state = 'absent';
  }

  /** If the message is lost, the registration expires. */
  #sendLeave(peer: PeerId, number: number, recordKey: RecordKey): void {
    const { transport, settings } = this.#deps;
    const body = encodeWaitLeave(number, recordKey);
    transport.call(peer, peerKinds.leaveWait, body, settings().timeoutMs).listen(noop, noop);
  }

  #tick(): void {
    const nowMs = this.#deps.system.clock.monotonicMs();
    for (const [subscription, sinceMs] of this.#idle) {
      if (nowMs - sinceMs < lingerMs) break;
      this.#drop(subscription);
    }
    this.#renewRegistrations(nowMs);
    for (const handle of this.#presuming) {
      const { client } = handle;
      if (nowMs - client.sinceMs < confirmAfterMs) break;
      this.#presuming.delete(handle);
      handle.isConfirmationDue = true;
      if (client.unreadKeys().length > 0) client.wake();
    }
  }

  /** Schedules the registrations that are old, or that their coordinators may not know about. */
  #renewRegistrations(nowMs: number): void {
    let renewalsLeft = (this.#byId.size * tickMs) / this.#renewalIntervalMs() + spareRenewals;
    for (const subscription of this.#byId.values()) {
      if (subscription.state === 'absent' || this.#pacer.isDue(subscription)) continue;
      const isOld = renewalsLeft > 0 && nowMs > subscription.renewAtMs;
      if (isOld) renewalsLeft -= 1;
      else if (!this.#mayBeUnknown(subscription, nowMs)) continue;
      if (this.#idle.has(subscription)) this.#drop(subscription);
      else this.#pacer.add(subscription);
    }
  }

  /**
   * True if the coordinator may have lost the registration, as it does when it restarts, or if this
   * node may have missed its end.
   */
  #mayBeUnknown({ recordKey, owner, state, joinedAtMs }: Subscription, nowMs: number): boolean {
    const { leadership, terms } = this.#deps;
    if (state === 'unsure' || this.#ownerOf(recordKey) !== owner) return true;
    return terms.hasChangedWithin(owner, nowMs - joinedAtMs) || leadership.stalledSince(joinedAtMs);
  }

  #renewalIntervalMs(): number {
    return Math.max(renewMs, this.#byId.size * renewMsPerKey);
  }

  #ownerOf(recordKey: RecordKey): number {
    const { ring } = this.#deps;
    return ownerRoutes(this.#deps, recordKey)[0] ?? ring.self;
  }
}

/** Returns a function that maps a key's index to the id of its watch. */
function watchIdsOf({ keys, positions, queue, scope }: WaitRequest): (at: number) => string {
  const prefix = JSON.stringify([scope, queue]);
  const keyAt = (at: number): string => mapKey(keys[at] as Buffer);
  if (positions === undefined) return (at) => prefix + keyAt(at);
  return (at) => prefix + JSON.stringify(mapKey(positions[at] as Buffer)) + keyAt(at);
}
