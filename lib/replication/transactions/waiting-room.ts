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

/** The line of the consumers of a group. */
export function lineOfGroup(group: string): string {
  return `group ${group}`;
}

interface Waiting extends Ticket {
  /** Decides among those that came at the same time. */
  readonly number: number;
  /** The `shortages` of its line when it was called; undefined: it has not been. */
  calledAt: number | undefined;
}

/** The clients of one key. */
interface Crowd {
  readonly byId: Map<string, Waiting>;
  readonly lines: Map<string, Line>;
}

export class WaitingRoom {
  readonly #soon: (run: () => void) => void;
  /** By the id of the key. */
  readonly #crowds = new Map<string, Crowd>();
  /** Elements that have come in this turn, by the id of their key. */
  #grown = new Map<string, number>();
  #numbers = 0;

  /** `soon`: when the present turn is over. */
  constructor(soon: (run: () => void) => void) {
    this.#soon = soon;
  }

  get isEmpty(): boolean {
    return this.#crowds.size === 0;
  }

  /** Joins once more after it was called and has found nothing. */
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

  /** `hasTaken`: it was called, and has taken an element of this key. */
  leave(key: string, id: string, hasTaken: boolean): void {
    const gone = this.#crowds.get(key)?.byId.get(id);
    if (gone === undefined) return;
    this.#remove(key, gone);
    if (gone.calledAt !== undefined && !hasTaken) this.#lineOf(key, gone)?.call(1);
  }

  /** All tickets whose ids begin like this are void. */
  clientsGone(prefix: string): void {
    for (const [key, { byId }] of this.#crowds) {
      const gone = [...byId.values()].filter(({ id }) => id.startsWith(prefix));
      // Those that were called go last, so that their calls are passed on to clients that stay.
      gone.sort((a, b) => Number(a.calledAt !== undefined) - Number(b.calledAt !== undefined));
      for (const { id } of gone) this.leave(key, id, false);
    }
  }

  /** Elements have come to the key, or another change that waiting clients should see. */
  grown(key: string, count = 1): void {
    if (!this.#crowds.has(key)) return;
    if (this.#grown.size === 0) this.#soon(() => this.#callAll());
    this.#grown.set(key, (this.#grown.get(key) ?? 0) + count);
  }

  /** Any key may be gone. That ends the wait of consumers of a group, and of no other client. */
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

  /** The line in which it stands, or stood; undefined: that is empty. */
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

/** Thousands may stand in one, so nothing that it does looks at each of them. */
class Line {
  /** With those that were called. */
  length = 0;
  /** Those that were not: the one that has waited longest comes first. */
  readonly #free: Waiting[] = [];
  /** How often more elements came than there were clients to call. */
  #shortages = 0;

  add(waiting: Waiting): void {
    this.length += 1;
    this.#free.splice(this.#placeOf(waiting), 0, waiting);
  }

  remove(waiting: Waiting): void {
    this.length -= 1;
    if (waiting.calledAt === undefined) this.#free.splice(this.#placeOf(waiting), 1);
  }

  /** There are so many elements for this line. */
  call(count: number): void {
    if (this.#free.length < count) this.#shortages += 1;
    const called = this.#free.splice(0, count);
    for (const one of called) one.calledAt = this.#shortages;
    for (const one of called) one.call();
  }

  /** Whether elements came while this client looked, for which there was no other one to call. */
  owes({ calledAt }: Waiting): boolean {
    return calledAt !== undefined && calledAt < this.#shortages;
  }

  /** How many of the free ones are ahead of it. */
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
