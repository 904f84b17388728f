/**
 * The wait queues of the keys that this node coordinates. A key has one queue for each kind of
 * consumer, and each node with blocked clients keeps a standing registration in it (key-waits.ts).
 *
 * The coordinator does not know the individual clients. When elements arrive, it asks every
 * registration to offer its longest-waiting clients, and wakes the oldest one for each element. That
 * client runs its own command, so nothing is popped for a client that has disconnected. An unused
 * wakeup starts another round.
 *
 * As long as a registration stands, every new element is thus assigned to some client, and the key is
 * empty for all others. Whenever this cannot be ensured, the registration is ended, and its node
 * reads the key again (rule: standing registrations).
 */

import { type MaybePromise, runWithCallbacks } from '../../base/maybe-promise.ts';
import type { System, Timer } from '../../base/runtime/interfaces.ts';
import type { ElementKind } from '../../storage/engine/element-keys.ts';

/** A node's interest in one key. Times are on this node's monotonic clock. */
export interface WaitRegistration {
  /** A registration replaces an earlier one with the same id. */
  readonly id: string;
  /** The queue to join. Undefined for commands that consume nothing (XREAD). */
  readonly queue: string | undefined;
  readonly expiresAtMs: number;
  /** Returns when each of up to `count` clients started waiting, earliest first. */
  offer(count: number): MaybePromise<readonly number[]>;
  /** Wakes `count` clients. Returns the number of wakeups that they did not use. */
  wake(count: number): MaybePromise<number>;
  /** Reports that the registration was removed at `atMs`, and wakes `count` clients. */
  end(count: number, atMs: number): void;
}

export const listQueue = 'list';
export const sortedSetQueue = 'sorted set';
const groupQueuePrefix = 'group ';

/** Returns the name of the queue shared by a stream consumer group. */
export function consumerGroupQueue(group: string): string {
  return groupQueuePrefix + group;
}

/** A count that wakes every client. */
export const allClients: number = 2 ** 31 - 1;
/** If more elements arrive at once, all clients are woken without regard to their order. */
export const maxOfferedClients = 1000;
/** A registration that takes longer to offer its clients is ended, so that it delays no others. */
export const offerTimeoutMs = 250;
const expiryCheckMs = 5000;

interface WaitQueue {
  readonly key: string;
  readonly name: string | undefined;
  readonly registrations: Map<string, WaitRegistration>;
  /** Number of elements that await the next round. */
  unassigned: number;
  /** True while a round is scheduled or collecting offers. */
  isAssigning: boolean;
}

interface Offer {
  readonly id: string;
  readonly sinceMs: number;
}

export class WaitQueues {
  readonly #system: Pick<System, 'clock' | 'timers'>;
  /** Queues by key id and name. */
  readonly #byKey = new Map<string, Map<string | undefined, WaitQueue>>();
  #expiryTimer: Timer | undefined;

  constructor(system: Pick<System, 'clock' | 'timers'>) {
    this.#system = system;
  }

  get isEmpty(): boolean {
    return this.#byKey.size === 0;
  }

  has(key: string): boolean {
    return this.#byKey.has(key);
  }

  join(key: string, registration: WaitRegistration): void {
    const { id, queue: name } = registration;
    const queues = this.#byKey.get(key) ?? new Map<string | undefined, WaitQueue>();
    const queue = queues.get(name) ?? createQueue(key, name);
    queue.registrations.set(id, registration);
    this.#byKey.set(key, queues.set(name, queue));
    this.#expiryTimer ??= this.#system.timers.every(expiryCheckMs, () => this.#expire());
  }

  leave(key: string, id: string): void {
    for (const queue of this.#queuesOf(key)) this.#remove(queue, id);
  }

  /** Signals that elements were added to the key. */
  signalElement(key: string, count = 1): void {
    for (const queue of this.#queuesOf(key)) {
      if (queue.name === undefined) this.#endAll(queue, allClients);
      else this.#assignSoon(queue, count);
    }
  }

  /** Signals a change that all of the key's blocked clients must see. */
  signalAll(key: string): void {
    for (const queue of this.#queuesOf(key)) this.#endAll(queue, allClients);
  }

  /**
   * Signals that the key now holds a new collection of this kind, or a string. Commands for other
   * types must fail from now on instead of blocking.
   */
  signalType(key: string, kind: ElementKind | undefined): void {
    for (const queue of this.#queuesOf(key)) if (kindOf(queue) !== kind) this.#endAll(queue, 0);
  }

  /** Handles a flush. Deleting a key unblocks only the readers of consumer groups. */
  flushed(): void {
    for (const queue of this.#allQueues())
      if (queue.name?.startsWith(groupQueuePrefix)) this.#endAll(queue, allClients);
  }

  stop(): void {
    for (const queue of this.#allQueues())
      for (const id of queue.registrations.keys()) this.#remove(queue, id);
  }

  #assignSoon(queue: WaitQueue, count: number): void {
    queue.unassigned += count;
    if (queue.isAssigning || queue.unassigned === 0) return;
    queue.isAssigning = true;
    this.#system.timers.soon(() => {
      const { unassigned } = queue;
      queue.unassigned = 0;
      const finish = (): void => {
        queue.isAssigning = false;
        this.#assignSoon(queue, 0);
      };
      if (unassigned > maxOfferedClients) {
        this.#endAll(queue, allClients);
        finish();
        return;
      }
      this.#collectOffers(queue, unassigned, (offers) => {
        this.#assign(queue, unassigned, offers);
        finish();
      });
    });
  }

  #collectOffers(queue: WaitQueue, count: number, onDone: (offers: Offer[]) => void): void {
    const asked = [...queue.registrations.values()];
    const awaited = new Set(queue.registrations.keys());
    const offers: Offer[] = [];
    let timer: Timer | undefined;
    const settle = (id: string, times: readonly number[] | undefined): void => {
      if (!awaited.delete(id)) return;
      if (times === undefined) this.#end(queue, id, 0);
      else for (const sinceMs of times) offers.push({ id, sinceMs });
      if (awaited.size > 0) return;
      timer?.cancel();
      onDone(offers);
    };
    if (asked.length === 0) onDone(offers);
    for (const registration of asked) {
      runWithCallbacks(
        () => registration.offer(count),
        (times) => settle(registration.id, times),
        () => settle(registration.id, undefined),
      );
    }
    if (awaited.size === 0) return;
    timer = this.#system.timers.after(offerTimeoutMs, () => {
      for (const id of awaited) settle(id, undefined);
    });
  }

  #assign(queue: WaitQueue, count: number, offers: readonly Offer[]): void {
    const standing = offers.filter(({ id }) => queue.registrations.has(id));
    if (standing.length < count) {
      this.#endAll(queue, allClients);
      return;
    }
    const shares = new Map<string, number>();
    for (const { id } of standing.sort((a, b) => a.sinceMs - b.sinceMs).slice(0, count))
      shares.set(id, (shares.get(id) ?? 0) + 1);
    for (const [id, share] of shares) {
      runWithCallbacks(
        () => queue.registrations.get(id)?.wake(share) ?? share,
        (unused) => this.#assignSoon(queue, Math.min(unused, share)),
        () => {
          this.#end(queue, id, 0);
          this.#assignSoon(queue, share);
        },
      );
    }
  }

  #endAll(queue: WaitQueue, count: number): void {
    for (const id of queue.registrations.keys()) this.#end(queue, id, count);
  }

  /** The report is deferred, because signals arrive in the middle of a write. */
  #end(queue: WaitQueue, id: string, count: number): void {
    const registration = queue.registrations.get(id);
    if (registration === undefined) return;
    const { clock, timers } = this.#system;
    const atMs = clock.monotonicMs();
    this.#remove(queue, id);
    timers.soon(() => registration.end(count, atMs));
  }

  #remove({ key, name, registrations }: WaitQueue, id: string): void {
    if (!registrations.delete(id) || registrations.size > 0) return;
    const queues = this.#byKey.get(key);
    queues?.delete(name);
    if (queues?.size === 0) this.#byKey.delete(key);
    if (this.#byKey.size > 0) return;
    this.#expiryTimer?.cancel();
    this.#expiryTimer = undefined;
  }

  /** Removes the registrations of nodes that have died, or whose `leave` message was lost. */
  #expire(): void {
    const nowMs = this.#system.clock.monotonicMs();
    for (const queue of this.#allQueues()) {
      for (const { id, expiresAtMs } of queue.registrations.values())
        if (expiresAtMs <= nowMs) this.#end(queue, id, 0);
    }
  }

  #queuesOf(key: string): Iterable<WaitQueue> {
    return this.#byKey.get(key)?.values() ?? [];
  }

  #allQueues(): readonly WaitQueue[] {
    return [...this.#byKey.values()].flatMap((queues) => [...queues.values()]);
  }
}

function createQueue(key: string, name: string | undefined): WaitQueue {
  return { key, name, registrations: new Map(), unassigned: 0, isAssigning: false };
}

function kindOf({ name }: WaitQueue): ElementKind {
  if (name === listQueue) return 'list';
  return name === sortedSetQueue ? 'sortedSet' : 'stream';
}
