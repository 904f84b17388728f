/**
 * Keeps the requests on a slot in order while its coordinator changes. A coordinator that steps
 * down rejects unstarted requests, which are then resent, possibly several times. No later request
 * may overtake them, or the commands of one connection would be reordered.
 *
 * Invariant: all in-flight requests on a slot were routed with one layout to one coordinator.
 *
 * A request therefore waits here if it was rejected, if the layout or coordinator has changed, if
 * there is no coordinator, or if an earlier request is waiting. Once the slot has nothing in
 * flight, the waiting requests are released in arrival order.
 */
import { NotCoordinator } from '../../base/errors.ts';
import { addListener, Deferred, isPromise, type MaybePromise } from '../../base/later.ts';
import type { System } from '../../base/runtime/ports.ts';

const lookMs = 10;

export interface HoldBackPorts {
  readonly system: Pick<System, 'clock' | 'timers'>;
  /** Returns the slot's coordinator, or undefined if no owner is coordinating. */
  coordinatorOf(slot: number): number | undefined;
  /** The layout version used for routing. Coordinators reject older versions. */
  layout(): number;
  /** True if the slot is expected to have a coordinator again shortly (see `vacancy.ts`). */
  isFilledSoon(slot: number): boolean;
  /** True while this node is acquiring leadership or stepping down, which may change routing. */
  isChanging(): boolean;
  /**
   * True while this node steps down after a process pause. Until then, peers may reject its
   * requests as stale.
   */
  isWaking(): boolean;
  /** The value of `request-timeout-ms`. */
  timeoutMs(): number;
}

/** A request's position in arrival order, which it keeps across retries. */
export interface Ticket {
  readonly number: number;
  readonly slots: readonly number[];
  /** Arrival time on the monotonic clock. */
  readonly sinceMs: number;
  /**
   * A batch leases its keys on the node that runs it, so it need not wait while this node acquires
   * leadership.
   */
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
  /** The lowest waiting ticket number for each slot. */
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

  /** True if the request may be sent now without overtaking earlier requests on its slots. */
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
    // Checked last, because looking up a coordinator may detect a process pause and trigger a
    // step-down.
    return !(kind === 'write' ? this.#ports.isChanging() : this.#ports.isWaking());
  }

  /** Counts a request sent in this tick as in flight until its reply arrives. */
  watch({ slots }: Ticket, answer: MaybePromise<unknown>): void {
    if (!isPromise(answer)) return;
    for (const slot of slots) this.#count(slot, 1);
    const end = (): void => {
      for (const slot of slots) this.#count(slot, -1);
    };
    addListener(answer, { onValue: end, onError: end });
  }

  /**
   * Queues the request. Resolves in the tick in which it may be sent, or rejects with
   * `NotCoordinator` on timeout.
   */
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
      if (ticket.sinceMs < lateMs) turn.reject(new NotCoordinator());
      else turn.resolve();
    }
  }

  /**
   * Requires the slots to have nothing in flight, because an earlier request may still be rejected
   * and need resending first.
   */
  #isDue(ticket: Ticket): boolean {
    return !ticket.slots.some((slot) => this.#unanswered.has(slot)) && this.admits(ticket);
  }
}
