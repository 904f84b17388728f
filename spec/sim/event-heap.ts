/**
 * The simulator's event queue: a binary min-heap ordered by time, tie-breaker and insertion order.
 * A random tie-breaker lets simultaneous events run in any order.
 */
export interface ScheduledEvent {
  readonly atMs: number;
  readonly tie: number;
  readonly order: number;
  readonly run: () => void;
  cancelled: boolean;
}

export class EventHeap {
  readonly #events: ScheduledEvent[] = [];

  /**
   * Number of events that will run. Cancelled events stay in the heap until due and are not
   * counted.
   */
  get pending(): number {
    return this.#events.reduce((count, { cancelled }) => count + (cancelled ? 0 : 1), 0);
  }

  get first(): ScheduledEvent | undefined {
    return this.#events[0];
  }

  push(event: ScheduledEvent): void {
    const events = this.#events;
    let at = events.length;
    while (at > 0) {
      const parentAt = (at - 1) >>> 1;
      const parent = events[parentAt] as ScheduledEvent;
      if (!isBefore(event, parent)) break;
      events[at] = parent;
      at = parentAt;
    }
    events[at] = event;
  }

  shift(): ScheduledEvent | undefined {
    const events = this.#events;
    const first = events[0];
    const last = events.pop();
    if (last !== undefined && last !== first) this.#siftDown(last);
    return first;
  }

  #siftDown(event: ScheduledEvent): void {
    const events = this.#events;
    let at = 0;
    for (;;) {
      let childAt = 2 * at + 1;
      let child = events[childAt];
      const right = events[childAt + 1];
      if (child !== undefined && right !== undefined && isBefore(right, child)) {
        child = right;
        childAt += 1;
      }
      if (child === undefined || !isBefore(child, event)) break;
      events[at] = child;
      at = childAt;
    }
    events[at] = event;
  }
}

function isBefore(a: ScheduledEvent, b: ScheduledEvent): boolean {
  if (a.atMs !== b.atMs) return a.atMs < b.atMs;
  return a.tie !== b.tie ? a.tie < b.tie : a.order < b.order;
}
