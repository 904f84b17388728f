/**
 * Clients that wait until a key has an element for them, at the first owner of the key, whatever
 * node they are connected to. They stand in lines: an element is for one client of each, and the
 * one that has waited longest is called. It tries again itself, so nothing is ever taken for one
 * that has gone. A call that comes to nothing because the client took its element elsewhere, or has
 * gone, is passed on to the next.
 */
export interface Ticket {
  /** The same at every joining. */
  readonly id: string;
  /** By the monotonic clock of this node. */
  readonly sinceMs: number;
  /** Left out: it takes nothing (XREAD), so it stands in a line of its own. */
  readonly line?: string | undefined;
  readonly call: () => void;
}

interface Waiting extends Ticket {
  isCalled: boolean;
  /** While it looked, more elements came than there were other clients to call. */
  isOwed: boolean;
}

export class WaitingRoom {
  readonly #soon: (run: () => void) => void;
  /** By the id of the key: those who have waited longest come first. */
  readonly #waiting = new Map<string, Waiting[]>();
  /** Elements that have come in this turn, by the id of their key. */
  #grown = new Map<string, number>();

  /** `soon`: when the present turn is over. */
  constructor(soon: (run: () => void) => void) {
    this.#soon = soon;
  }

  get isEmpty(): boolean {
    return this.#waiting.size === 0;
  }

  /** Joins once more after it was called and has found nothing. */
  join(key: string, ticket: Ticket): void {
    const before = this.#remove(key, ticket.id);
    const waiting = this.#waiting.get(key) ?? [];
    const at = waiting.findIndex(({ sinceMs }) => sinceMs > ticket.sinceMs);
    const joined = { ...ticket, isCalled: false, isOwed: false };
    waiting.splice(at < 0 ? waiting.length : at, 0, joined);
    this.#waiting.set(key, waiting);
    if (before?.isOwed === true) this.#soon(() => this.#callNext(key, joined));
  }

  /** `hasTaken`: it was called, and has taken an element of this key. */
  leave(key: string, id: string, hasTaken: boolean): void {
    const gone = this.#remove(key, id);
    if (gone?.isCalled === true && !hasTaken) this.#callNext(key, gone);
  }

  /** All tickets whose ids begin like this are void. */
  clientsGone(prefix: string): void {
    for (const [key, waiting] of this.#waiting) {
      for (const { id } of [...waiting]) if (id.startsWith(prefix)) this.leave(key, id, false);
    }
  }

  /** Elements have come to the key, or another change that waiting clients should see. */
  grown(key: string, count = 1): void {
    if (!this.#waiting.has(key)) return;
    if (this.#grown.size === 0) this.#soon(() => this.#callAll());
    this.#grown.set(key, (this.#grown.get(key) ?? 0) + count);
  }

  /** Any key may have changed. */
  changedAll(): void {
    for (const key of this.#waiting.keys()) this.grown(key, Number.POSITIVE_INFINITY);
  }

  #callAll(): void {
    const grown = this.#grown;
    this.#grown = new Map();
    for (const [key, count] of grown) {
      const lines = new Map<string, Waiting[]>();
      for (const one of this.#waiting.get(key) ?? []) {
        const line = lines.get(lineOf(one));
        if (line === undefined) lines.set(lineOf(one), [one]);
        else line.push(one);
      }
      for (const line of lines.values()) call(line, count);
    }
  }

  /** Calls the next client of the line in which this one stands, or stood. */
  #callNext(key: string, { line, id }: Ticket): void {
    const name = lineOf({ line, id });
    call(this.#waiting.get(key)?.filter((one) => lineOf(one) === name) ?? [], 1);
  }

  #remove(key: string, id: string): Waiting | undefined {
    const waiting = this.#waiting.get(key) ?? [];
    const at = waiting.findIndex((one) => one.id === id);
    if (at < 0) return undefined;
    const [gone] = waiting.splice(at, 1);
    if (waiting.length === 0) this.#waiting.delete(key);
    return gone;
  }
}

function lineOf({ line, id }: Pick<Ticket, 'line' | 'id'>): string {
  return line === undefined ? `alone ${id}` : `line ${line}`;
}

/** There are so many elements for this line. */
function call(line: readonly Waiting[], count: number): void {
  const free = line.filter(({ isCalled }) => !isCalled);
  if (free.length < count) for (const one of line) one.isOwed ||= one.isCalled;
  for (const one of free.slice(0, count)) {
    one.isCalled = true;
    one.call();
  }
}
