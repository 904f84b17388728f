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
import { addListener, Deferred, isPromise, type MaybePromise } from '../../base/maybe-promise.ts';
import type { System } from '../../base/runtime/interfaces.ts';

const pollMs = 10;

export interface RerouteQueueDeps {
  readonly system: Pick<System, 'clock' | 'timers'>;
  /** Returns the slot's coordinator, or undefined if no owner is coordinating. */
  coordinatorOf(slot: number): number | undefined;
  /** The layout version used for routing. Coordinators reject older versions. */
  layout(): number;
  /** True if the slot is expected to have a coordinator again shortly (see `vacancy.ts`). */
  expectsCoordinator(slot: number): boolean;
  /** True while this node is acquiring leadership or stepping down, which may change routing. */
  isChanging(): boolean;
  /**
   * True while this node steps down after a process pause. Until then, peers may reject its
   * requests as stale.
   */
  isResuming(): boolean;
  /** The value of `request-timeout-ms`. */
  timeoutMs(): number;
}

/** A request's position in arrival order, which it keeps across retries. */
export interface RerouteTicket {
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

interface Waiter {
  readonly ticket: RerouteTicket;
  readonly ready: Deferred<void>;
}

interface SlotInFlight {
  readonly coordinator: number | undefined;
  readonly layout: number;
  count: number;
}

export class RerouteQueue {
  readonly #deps: RerouteQueueDeps;
  readonly #inFlight = new Map<number, SlotInFlight>();
  #waiting: Waiter[] = [];
  /** The lowest waiting ticket number for each slot. */
  readonly #earliest = new Map<number, number>();
  #tickets = 0;

  constructor(deps: RerouteQueueDeps) {
    this.#deps = deps;
  }

  ticket(slots: readonly number[], kind: RerouteTicket['kind'] = 'write'): RerouteTicket {
    this.#tickets += 1;
    const sinceMs = this.#deps.system.clock.monotonicMs();
    return { number: this.#tickets, slots, sinceMs, kind };
  }

  /** True if the request may be sent now without overtaking earlier requests on its slots. */
  canSend({ number, slots, kind }: RerouteTicket): boolean {
    for (const slot of slots) {
      if ((this.#earliest.get(slot) ?? number) < number) return false;
      const coordinator = this.#deps.coordinatorOf(slot);
      if (coordinator === undefined && this.#deps.expectsCoordinator(slot)) return false;
      const inFlight = this.#inFlight.get(slot);
      if (inFlight === undefined) continue;
      if (inFlight.coordinator !== coordinator) return false;
      if (inFlight.layout !== this.#deps.layout()) return false;
    }
    // Checked last, because looking up a coordinator may detect a process pause and trigger a
    // step-down.
    return !(kind === 'write' ? this.#deps.isChanging() : this.#deps.isResuming());
  }

  /** Counts a request sent in this tick as in flight until its reply arrives. */
  track({ slots }: RerouteTicket, reply: MaybePromise<unknown>): void {
    if (!isPromise(reply)) return;
    for (const slot of slots) this.#count(slot, 1);
    const end = (): void => {
      for (const slot of slots) this.#count(slot, -1);
    };
    addListener(reply, { onValue: end, onError: end });
  }

  /**
   * Queues the request. Resolves in the tick in which it may be sent, or rejects with
   * `NotCoordinator` on timeout.
   */
  waitToSend(ticket: RerouteTicket): Deferred<void> {
    if (this.#waiting.length === 0) this.#schedulePoll();
    const waiting = { ticket, ready: new Deferred<void>() };
    this.#enqueue(waiting);
    return waiting.ready;
  }

  #count(slot: number, change: 1 | -1): void {
    const inFlight = this.#inFlight.get(slot);
    if (inFlight === undefined) {
      const coordinator = this.#deps.coordinatorOf(slot);
      this.#inFlight.set(slot, { coordinator, layout: this.#deps.layout(), count: 1 });
      return;
    }
    inFlight.count += change;
    if (inFlight.count === 0) this.#inFlight.delete(slot);
  }

  #enqueue(waiting: Waiter): void {
    const { number, slots } = waiting.ticket;
    this.#waiting.push(waiting);
    for (const slot of slots) {
      this.#earliest.set(slot, Math.min(number, this.#earliest.get(slot) ?? number));
    }
  }

  #schedulePoll(): void {
    this.#deps.system.timers.after(pollMs, () => this.#poll());
  }

  #poll(): void {
    const cutoffMs = this.#deps.system.clock.monotonicMs() - this.#deps.timeoutMs();
    const all = this.#waiting.sort((a, b) => a.ticket.number - b.ticket.number);
    this.#waiting = [];
    this.#earliest.clear();
    const released: Waiter[] = [];
    for (const waiter of all) {
      if (waiter.ticket.sinceMs < cutoffMs || this.#isReady(waiter.ticket)) released.push(waiter);
      else this.#enqueue(waiter);
    }
    if (this.#waiting.length > 0) this.#schedulePoll();
    for (const { ticket, ready } of released) {
      if (ticket.sinceMs < cutoffMs) ready.reject(new NotCoordinator());
      else ready.resolve();
    }
  }

  /**
   * Requires the slots to have nothing in flight, because an earlier request may still be rejected
   * and need resending first.
   */
  #isReady(ticket: RerouteTicket): boolean {
    return !ticket.slots.some((slot) => this.#inFlight.has(slot)) && this.canSend(ticket);
  }
}
