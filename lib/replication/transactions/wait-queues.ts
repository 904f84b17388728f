/**
 * The queues of blocked clients, kept on each key's coordinator for the clients of all nodes. A key
 * can have several queues, and each new element wakes the longest-waiting client of each. The
 * client then retries its own command, so nothing is popped for a client that has disconnected. If
 * a woken client leaves or pops from another key, the wakeup passes to the next client.
 */
export interface WaitTicket {
  /** Identifies the client's wait across re-registrations. */
  readonly id: string;
  /** When the client started waiting, on this node's monotonic clock. */
  readonly sinceMs: number;
  /**
   * The queue to join. Omitted for commands that consume nothing (XREAD), which get a private
   * queue.
   */
  readonly queue?: string | undefined;
  readonly wake: () => void;
}

/** Returns the name of the queue shared by a stream consumer group. */
export function consumerGroupQueue(group: string): string {
  return `group ${group}`;
}

interface Waiter extends WaitTicket {
  /** A sequence number that breaks ties between equal start times. */
  readonly number: number;
  /** The queue's `#shortages` when this client was woken, or undefined if it has not been woken. */
  wokenAt: number | undefined;
}

/** The clients blocked on one key. */
interface KeyWaiters {
  readonly byId: Map<string, Waiter>;
  readonly queues: Map<string, WaitQueue>;
}

export class WaitQueues {
  readonly #soon: (run: () => void) => void;
  /** Blocked clients by key id. */
  readonly #byKey = new Map<string, KeyWaiters>();
  /** Number of elements added in this tick, by key id. */
  #ready = new Map<string, number>();
  #numbers = 0;

  /** `soon` schedules a callback for the end of the current tick. */
  constructor(soon: (run: () => void) => void) {
    this.#soon = soon;
  }

  get isEmpty(): boolean {
    return this.#byKey.size === 0;
  }

  /** Registers a client. Called again if the client was woken and found nothing. */
  join(key: string, ticket: WaitTicket): void {
    const { id, sinceMs, queue: name, wake } = ticket;
    const before = this.#byKey.get(key)?.byId.get(id);
    const isOwed = before !== undefined && this.#queueOf(key, before)?.owes(before) === true;
    if (before !== undefined) this.#remove(key, before);
    const waiters: KeyWaiters = this.#byKey.get(key) ?? { byId: new Map(), queues: new Map() };
    const queue = this.#queueOf(key, ticket) ?? new WaitQueue();
    const joined = { id, sinceMs, queue: name, wake, number: this.#numbers++, wokenAt: undefined };
    queue.add(joined);
    waiters.byId.set(id, joined);
    waiters.queues.set(queueName(ticket), queue);
    this.#byKey.set(key, waiters);
    if (isOwed) this.#soon(() => this.#queueOf(key, ticket)?.wake(1));
  }

  /**
   * Unregisters a client. `hasPopped` is true if it was woken and popped an element of this key.
   */
  leave(key: string, id: string, hasPopped: boolean): void {
    const gone = this.#byKey.get(key)?.byId.get(id);
    if (gone === undefined) return;
    this.#remove(key, gone);
    if (gone.wokenAt !== undefined && !hasPopped) this.#queueOf(key, gone)?.wake(1);
  }

  /** Unregisters all clients whose ids start with `prefix`. */
  removeClients(prefix: string): void {
    for (const [key, { byId }] of this.#byKey) {
      const gone = [...byId.values()].filter(({ id }) => id.startsWith(prefix));
      // Remove woken clients last, so that their wakeups pass to clients that remain.
      gone.sort((a, b) => Number(a.wokenAt !== undefined) - Number(b.wokenAt !== undefined));
      for (const { id } of gone) this.leave(key, id, false);
    }
  }

  /**
   * Signals that elements were added to the key, or another change that blocked clients must see.
   */
  signalReady(key: string, count = 1): void {
    if (!this.#byKey.has(key)) return;
    if (this.#ready.size === 0) this.#soon(() => this.#wakeAll());
    this.#ready.set(key, (this.#ready.get(key) ?? 0) + count);
  }

  /**
   * Handles a flush. Deleting a key unblocks only consumer group readers, so only their keys are
   * signalled.
   */
  flushed(): void {
    const ofGroups = queueName({ id: '', queue: consumerGroupQueue('') });
    for (const [key, { queues }] of this.#byKey) {
      const hasGroup = [...queues.keys()].some((name) => name.startsWith(ofGroups));
      if (hasGroup) this.signalReady(key, Number.POSITIVE_INFINITY);
    }
  }

  #wakeAll(): void {
    const ready = this.#ready;
    this.#ready = new Map();
    for (const [key, count] of ready) {
      for (const queue of [...(this.#byKey.get(key)?.queues.values() ?? [])]) queue.wake(count);
    }
  }

  /** Returns the ticket's queue, or undefined if that queue is empty. */
  #queueOf(key: string, ticket: WaitTicket): WaitQueue | undefined {
    return this.#byKey.get(key)?.queues.get(queueName(ticket));
  }

  #remove(key: string, gone: Waiter): void {
    const waiters = this.#byKey.get(key);
    const queue = this.#queueOf(key, gone);
    queue?.remove(gone);
    if (queue?.length === 0) waiters?.queues.delete(queueName(gone));
    waiters?.byId.delete(gone.id);
    if (waiters?.byId.size === 0) this.#byKey.delete(key);
  }
}

function queueName({ queue, id }: Pick<WaitTicket, 'id' | 'queue'>): string {
  return queue === undefined ? `alone ${id}` : `line ${queue}`;
}

/** A queue can hold thousands of clients, so no operation iterates over all of them. */
class WaitQueue {
  /** Number of clients, including woken ones. */
  length = 0;
  /** Clients that have not been woken, longest-waiting first. */
  readonly #free: Waiter[] = [];
  /** Number of times that more elements arrived than there were clients to wake. */
  #shortages = 0;

  add(waiting: Waiter): void {
    this.length += 1;
    this.#free.splice(this.#positionOf(waiting), 0, waiting);
  }

  remove(waiting: Waiter): void {
    this.length -= 1;
    if (waiting.wokenAt === undefined) this.#free.splice(this.#positionOf(waiting), 1);
  }

  /** Wakes up to `count` clients. */
  wake(count: number): void {
    if (this.#free.length < count) this.#shortages += 1;
    const woken = this.#free.splice(0, count);
    for (const one of woken) one.wokenAt = this.#shortages;
    for (const one of woken) one.wake();
  }

  /**
   * True if elements arrived while this client was retrying and no other client could be woken for
   * them.
   */
  owes({ wokenAt }: Waiter): boolean {
    return wokenAt !== undefined && wokenAt < this.#shortages;
  }

  /** Returns the client's position in `#free`, by binary search. */
  #positionOf({ sinceMs, number }: Waiter): number {
    let low = 0;
    let high = this.#free.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      const other = this.#free[middle] as Waiter;
      if ((other.sinceMs - sinceMs || other.number - number) < 0) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}
