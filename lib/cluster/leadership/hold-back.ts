import { NotCoordinator } from '../../base/errors.ts';
import { Deferred, isLater, type Later, tell } from '../../base/later.ts';
import type { System } from '../../base/runtime/ports.ts';

const lookMs = 10;

export interface HoldBackPorts {
  readonly system: Pick<System, 'clock' | 'timers'>;
  /** undefined: no owner acts. */
  coordinatorOf(slot: number): number | undefined;
  /** The version that requests go by; coordinators refuse older ones. */
  layout(): number;
  /** See `vacancy.ts`. */
  isFilledSoon(slot: number): boolean;
  /** This node takes over or hands over, after which writes may go elsewhere. */
  isChanging(): boolean;
  /** It hands over after a standstill. Members may refuse as old what it sends until then. */
  isWaking(): boolean;
  /** `request-timeout-ms`. */
  timeoutMs(): number;
}

/** The place of a request in the order, which it keeps however often it is sent. */
export interface Ticket {
  readonly number: number;
  readonly slots: readonly number[];
  /** When it came, by the monotonic clock. */
  readonly sinceMs: number;
  /** A batch borrows its keys where it runs, so a take-over of this node need not delay it. */
  readonly kind: 'write' | 'batch';
}

interface Waiting {
  readonly ticket: Ticket;
  readonly turn: Deferred<void>;
}

interface Unanswered {
  readonly coordinator: number | undefined;
  readonly layout: number;
  count: number;
}

export class HoldBack {
  readonly #ports: HoldBackPorts;
  readonly #unanswered = new Map<number, Unanswered>();
  #waiting: Waiting[] = [];
  /** The number of the earliest request that waits, by slot. */
  readonly #earliest = new Map<number, number>();
  #tickets = 0;

  constructor(ports: HoldBackPorts) {
    this.#ports = ports;
  }

  ticket(slots: readonly number[], kind: Ticket['kind'] = 'write'): Ticket {
    this.#tickets += 1;
    const sinceMs = this.#ports.system.clock.monotonicMs();
    return { number: this.#tickets, slots, sinceMs, kind };
  }

  /** Whether it may be sent in this turn. */
  admits({ number, slots, kind }: Ticket): boolean {
    for (const slot of slots) {
      if ((this.#earliest.get(slot) ?? number) < number) return false;
      const coordinator = this.#ports.coordinatorOf(slot);
      if (coordinator === undefined && this.#ports.isFilledSoon(slot)) return false;
      const unanswered = this.#unanswered.get(slot);
      if (unanswered === undefined) continue;
      if (unanswered.coordinator !== coordinator) return false;
      if (unanswered.layout !== this.#ports.layout()) return false;
    }
    // Last, because asking for a coordinator may notice a standstill, which begins a change.
    return !(kind === 'write' ? this.#ports.isChanging() : this.#ports.isWaking());
  }

  /** Counts a request that is sent in this turn, until it is answered. */
  watch({ slots }: Ticket, answer: Later<unknown>): void {
    if (!isLater(answer)) return;
    for (const slot of slots) this.#count(slot, 1);
    const end = (): void => {
      for (const slot of slots) this.#count(slot, -1);
    };
    tell(answer, { onValue: end, onError: end });
  }

  /** Settles when it may be sent, in that very turn; fails when its time is over. */
  turnOf(ticket: Ticket): Deferred<void> {
    if (this.#waiting.length === 0) this.#lookSoon();
    const waiting = { ticket, turn: new Deferred<void>() };
    this.#hold(waiting);
    return waiting.turn;
  }

  #count(slot: number, change: 1 | -1): void {
    const unanswered = this.#unanswered.get(slot);
    if (unanswered === undefined) {
      const coordinator = this.#ports.coordinatorOf(slot);
      this.#unanswered.set(slot, { coordinator, layout: this.#ports.layout(), count: 1 });
      return;
    }
    unanswered.count += change;
    if (unanswered.count === 0) this.#unanswered.delete(slot);
  }

  #hold(waiting: Waiting): void {
    const { number, slots } = waiting.ticket;
    this.#waiting.push(waiting);
    for (const slot of slots) {
      this.#earliest.set(slot, Math.min(number, this.#earliest.get(slot) ?? number));
    }
  }

  #lookSoon(): void {
    this.#ports.system.timers.after(lookMs, () => this.#look());
  }

  #look(): void {
    const lateMs = this.#ports.system.clock.monotonicMs() - this.#ports.timeoutMs();
    const all = this.#waiting.sort((a, b) => a.ticket.number - b.ticket.number);
    this.#waiting = [];
    this.#earliest.clear();
    const leaving: Waiting[] = [];
    for (const one of all) {
      if (one.ticket.sinceMs < lateMs || this.#isDue(one.ticket)) leaving.push(one);
      else this.#hold(one);
    }
    if (this.#waiting.length > 0) this.#lookSoon();
    for (const { ticket, turn } of leaving) {
      if (ticket.sinceMs < lateMs) turn.fail(new NotCoordinator());
      else turn.settle();
    }
  }

  /** What is unanswered may still be refused, and have come earlier. */
  #isDue(ticket: Ticket): boolean {
    return !ticket.slots.some((slot) => this.#unanswered.has(slot)) && this.admits(ticket);
  }
}
