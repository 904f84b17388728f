/**
 * Keeps the requests on a slot in order while its coordinator changes. A coordinator that steps
 * down rejects unstarted requests, which are then resent, possibly several times. No later request
 * may overtake them, or the commands of one connection would be reordered.
 *
 * Invariant: all in-flight requests on a slot were routed with one layout to one coordinator.
 *
 * A request therefore waits here if it was rejected, if the layout or coordinator has changed, if
 * there is no coordinator, if most owners are silent, or if an earlier request is waiting. Once the
 * slot has nothing in flight, the waiting requests are released in arrival order.
 */

import type { System } from '../../base/runtime/interfaces.ts';
import { slotCount } from '../../model/ring/slots.ts';

const pollMs = 10;

export interface RerouteQueueDeps {
  readonly system: Pick<System, 'timers'>;
  /** The layout version used for routing. Coordinators reject older versions. */
  layout(): number;
  /** True if the slot is expected to have a coordinator again shortly (see `vacancy.ts`). */
  expectsCoordinator(slot: number): boolean;
  /** True while this node is acquiring leadership or stepping down, which may change routing. */
  isChanging(): boolean;
  /** True while this node steps down after a process pause. Peers may reject its requests until then. */
  isResuming(): boolean;
  /** Requests that started before this monotonic time have timed out. */
  cutoffMs(): number;
}

/** The part of a request that determines its order. It stays the same across retries. */
export interface RerouteTicket {
  /** The position in arrival order. */
  readonly sequence: number;
  readonly slots: readonly number[];
  /** The start of the request's timeout, on the monotonic clock. */
  readonly sinceMs: number;
  /** Time since then that does not count toward the timeout. */
  readonly graceMs?: number;
  /** True if the request never runs without a lease, so it need not await this node's transitions. */
  readonly alwaysLeases?: boolean;
  /** `executorOf` returns undefined if no owner of the slot is coordinating. */
  readonly coordinators: {
    executorOf(slot: number): number | undefined;
    isInDoubt(slot: number): boolean;
  };
}

interface Waiter {
  readonly ticket: RerouteTicket;
  readonly resume: (isInTime: boolean) => void;
}

/** For each slot: the number of requests in flight, their coordinator and their layout. */
const fields = 3;
const noCoordinator = -1;

export class RerouteQueue {
  readonly #deps: RerouteQueueDeps;
  readonly #inFlight = new Int32Array(slotCount * fields);
  #waiting: Waiter[] = [];
  /** The lowest waiting sequence number for each slot. */
  readonly #earliest = new Map<number, number>();

  constructor(deps: RerouteQueueDeps) {
    this.#deps = deps;
  }

  /** True if the request may be sent now without overtaking earlier requests on its slots. */
  canSend({ alwaysLeases, coordinators, sequence, slots }: RerouteTicket): boolean {
    for (const slot of slots) {
      if (this.#earliest.size > 0 && (this.#earliest.get(slot) ?? sequence) < sequence)
        return false;
      if (coordinators.isInDoubt(slot)) return false;
      const coordinator = coordinators.executorOf(slot);
      if (coordinator === undefined && this.#deps.expectsCoordinator(slot)) return false;
      if (this.#countOf(slot) === 0) continue;
      if (this.#inFlight[slot * fields + 1] !== (coordinator ?? noCoordinator)) return false;
      if (this.#inFlight[slot * fields + 2] !== this.#deps.layout()) return false;
    }
    // Checked last, because looking up a coordinator may detect a process pause and trigger a
    // step-down.
    return !(alwaysLeases === true ? this.#deps.isResuming() : this.#deps.isChanging());
  }

  /** Counts a request that is sent in this tick as in flight until `end`. */
  begin({ coordinators, slots }: RerouteTicket): void {
    for (const slot of slots) {
      const count = this.#countOf(slot);
      this.#inFlight[slot * fields] = count + 1;
      if (count > 0) continue;
      this.#inFlight[slot * fields + 1] = coordinators.executorOf(slot) ?? noCoordinator;
      this.#inFlight[slot * fields + 2] = this.#deps.layout();
    }
  }

  end({ slots }: RerouteTicket): void {
    for (const slot of slots) this.#inFlight[slot * fields] = this.#countOf(slot) - 1;
  }

  /** Calls `resume` in the tick in which the request may be sent, or when it has timed out. */
  enqueue(ticket: RerouteTicket, resume: (isInTime: boolean) => void): void {
    if (this.#waiting.length === 0) this.#schedulePoll();
    this.#add({ ticket, resume });
  }

  #countOf(slot: number): number {
    return this.#inFlight[slot * fields] ?? 0;
  }

  #add(waiting: Waiter): void {
    const { sequence, slots } = waiting.ticket;
    this.#waiting.push(waiting);
    for (const slot of slots) {
      this.#earliest.set(slot, Math.min(sequence, this.#earliest.get(slot) ?? sequence));
    }
  }

  #schedulePoll(): void {
    this.#deps.system.timers.after(pollMs, () => this.#poll());
  }

  #poll(): void {
    const cutoffMs = this.#deps.cutoffMs();
    const isInTime = ({ sinceMs, graceMs = 0 }: RerouteTicket): boolean =>
      sinceMs + graceMs >= cutoffMs;
    const all = this.#waiting.sort((a, b) => a.ticket.sequence - b.ticket.sequence);
    this.#waiting = [];
    this.#earliest.clear();
    const released: Waiter[] = [];
    for (const waiter of all) {
      if (!isInTime(waiter.ticket) || this.#isReady(waiter.ticket)) released.push(waiter);
      else this.#add(waiter);
    }
    if (this.#waiting.length > 0) this.#schedulePoll();
    for (const { ticket, resume } of released) resume(isInTime(ticket));
  }

  /**
   * Requires the slots to have nothing in flight, because an earlier request may still be rejected
   * and need resending first.
   */
  #isReady(ticket: RerouteTicket): boolean {
    return !ticket.slots.some((slot) => this.#countOf(slot) > 0) && this.canSend(ticket);
  }
}
