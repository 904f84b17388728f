/**
 * The queues of blocked clients, kept on each key's coordinator for the clients of all nodes. A key
 * can have several queues, and each new element wakes the longest-waiting client of each. The
 * client then retries its own command, so nothing is popped for a client that has disconnected. If
 * a woken client leaves or pops from another key, the wakeup passes to the next client.
 */
export interface Ticket {
  /** Identifies the client's wait across re-registrations. */
  readonly id: string;
  /** When the client started waiting, on this node's monotonic clock. */
  readonly sinceMs: number;
  /**
   * The queue to join. Omitted for commands that consume nothing (XREAD), which get a private
   * queue.
   */
  readonly line?: string | undefined;
  readonly call: () => void;
}

/** Returns the name of the queue shared by a stream consumer group. */
export function lineOfGroup(group: string): string {
  return `group ${group}`;
}

interface Waiting extends Ticket {
  /** A sequence number that breaks ties between equal start times. */
  readonly number: number;
  /** The queue's `#shortages` when this client was woken, or undefined if it has not been woken. */
  calledAt: number | undefined;
}

/** The clients blocked on one key. */
interface Crowd {
  readonly byId: Map<string, Waiting>;
  readonly lines: Map<string, Line>;
}

export class WaitingRoom {
  readonly #soon: (run: () => void) => void;
  /** Blocked clients by key id. */
  readonly #crowds = new Map<string, Crowd>();
  /** Number of elements added in this tick, by key id. */
  #grown = new Map<string, number>();
  #numbers = 0;

  /** `soon` schedules a callback for the end of the current tick. */
  constructor(soon: (run: () => void) => void) {
    this.#soon = soon;
  }

  get isEmpty(): boolean {
    return this.#crowds.size === 0;
  }

  /** Registers a client. Called again if the client was woken and found nothing. */
  join(key: string, ticket: Ticket): void {
    const { id, sinceMs, line: name, call } = ticket;
    const before = this.#crowds.get(key)?.byId.get(id);
    const isOwed = before !== undefined && this.#lineOf(key, before)?.owes(before) === true;
    if (before !== undefined) this.#remove(key, before);
    const crowd: Crowd = this.#crowds.get(key) ?? { byId: new Map(), lines: new Map() };
    const line = this.#lineOf(key, ticket) ?? new Line();
    const joined = { id, sinceMs, line: name, call, number: this.#numbers++, calledAt: undefined };
    line.add(joined);
    crowd.byId.set(id, joined);
    crowd.lines.set(nameOfLine(ticket), line);
    this.#crowds.set(key, crowd);
    if (isOwed) this.#soon(() => this.#lineOf(key, ticket)?.call(1));
  }

  /**
   * Unregisters a client. `hasPopped` is true if it was woken and popped an element of this key.
   */
  leave(key: string, id: string, hasTaken: boolean): void {
    const gone = this.#crowds.get(key)?.byId.get(id);
    if (gone === undefined) return;
    this.#remove(key, gone);
    if (gone.calledAt !== undefined && !hasTaken) this.#lineOf(key, gone)?.call(1);
  }

  /** Unregisters all clients whose ids start with `prefix`. */
  clientsGone(prefix: string): void {
    for (const [key, { byId }] of this.#crowds) {
      const gone = [...byId.values()].filter(({ id }) => id.startsWith(prefix));
      // Remove woken clients last, so that their wakeups pass to clients that remain.
      gone.sort((a, b) => Number(a.calledAt !== undefined) - Number(b.calledAt !== undefined));
      for (const { id } of gone) this.leave(key, id, false);
    }
  }

  /**
   * Signals that elements were added to the key, or another change that blocked clients must see.
   */
  grown(key: string, count = 1): void {
    if (!this.#crowds.has(key)) return;
    if (this.#grown.size === 0) this.#soon(() => this.#callAll());
    this.#grown.set(key, (this.#grown.get(key) ?? 0) + count);
  }

  /**
   * Handles a flush. Deleting a key unblocks only consumer group readers, so only their keys are
   * signalled.
   */
  flushed(): void {
    const ofGroups = nameOfLine({ id: '', line: lineOfGroup('') });
    for (const [key, { lines }] of this.#crowds) {
      const hasGroup = [...lines.keys()].some((name) => name.startsWith(ofGroups));
      if (hasGroup) this.grown(key, Number.POSITIVE_INFINITY);
    }
  }

  #callAll(): void {
    const grown = this.#grown;
    this.#grown = new Map();
    for (const [key, count] of grown) {
      for (const line of [...(this.#crowds.get(key)?.lines.values() ?? [])]) line.call(count);
    }
  }

  /** Returns the ticket's queue, or undefined if that queue is empty. */
  #lineOf(key: string, ticket: Ticket): Line | undefined {
    return this.#crowds.get(key)?.lines.get(nameOfLine(ticket));
  }

  #remove(key: string, gone: Waiting): void {
    const crowd = this.#crowds.get(key);
    const line = this.#lineOf(key, gone);
    line?.remove(gone);
    if (line?.length === 0) crowd?.lines.delete(nameOfLine(gone));
    crowd?.byId.delete(gone.id);
    if (crowd?.byId.size === 0) this.#crowds.delete(key);
  }
}

function nameOfLine({ line, id }: Pick<Ticket, 'id' | 'line'>): string {
  return line === undefined ? `alone ${id}` : `line ${line}`;
}

/** A queue can hold thousands of clients, so no operation iterates over all of them. */
class Line {
  /** Number of clients, including woken ones. */
  length = 0;
  /** Clients that have not been woken, longest-waiting first. */
  readonly #free: Waiting[] = [];
  /** Number of times that more elements arrived than there were clients to wake. */
  #shortages = 0;

  add(waiting: Waiting): void {
    this.length += 1;
    this.#free.splice(this.#placeOf(waiting), 0, waiting);
  }

  remove(waiting: Waiting): void {
    this.length -= 1;
    if (waiting.calledAt === undefined) this.#free.splice(this.#placeOf(waiting), 1);
  }

  /** Wakes up to `count` clients. */
  call(count: number): void {
    if (this.#free.length < count) this.#shortages += 1;
    const called = this.#free.splice(0, count);
    for (const one of called) one.calledAt = this.#shortages;
    for (const one of called) one.call();
  }

  /**
   * True if elements arrived while this client was retrying and no other client could be woken for
   * them.
   */
  owes({ calledAt }: Waiting): boolean {
    return calledAt !== undefined && calledAt < this.#shortages;
  }

  /** Returns the client's position in `#free`, by binary search. */
  #placeOf({ sinceMs, number }: Waiting): number {
    let low = 0;
    let high = this.#free.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      const other = this.#free[middle] as Waiting;
      if ((other.sinceMs - sinceMs || other.number - number) < 0) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}
