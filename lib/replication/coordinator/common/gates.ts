/**
 * Gives one EXEC or MSETNX exclusive access to its slots. Operations on a free slot begin at once;
 * on a held one they queue up and begin in order once it is free. A slot is held only until the
 * operations of its holder have read and decided, not until they are on the disk.
 *
 * Several slots are taken in ascending order, so that two holders never wait for each other.
 */
import { Fifo } from '../../../base/fifo.ts';
import { Deferred, isLater, type Later } from '../../../base/later.ts';
import type { LongWaits } from '../../../base/runtime/long-waits.ts';

/** Returns true if it holds the slot from now on, so that those behind it wait. */
type Turn = () => boolean;

export class Gates {
  /** The held slots, each with the turns that wait for it. */
  readonly #held = new Map<number, Fifo<Turn>>();
  readonly #longWaits: LongWaits | undefined;

  constructor(longWaits?: LongWaits) {
    this.#longWaits = longWaits;
  }

  /** Whether no slot is held, which is the usual case. */
  get areOpen(): boolean {
    return this.#held.size === 0;
  }

  /** Begins `operation` now, or once its slot is free. */
  pass<T>(slot: number, operation: () => Later<T>): Later<T> {
    const waiting = this.#held.get(slot);
    if (waiting === undefined) return operation();
    const turn = new Deferred<void>();
    const sinceMs = this.#longWaits?.nowMs ?? 0;
    waiting.push(() => {
      this.#longWaits?.note('queue', slot, sinceMs);
      turn.settle();
      return false;
    });
    return turn.then(operation);
  }

  /** Begins an operation on all slots once each slot that is held now was free. */
  async passAll<T>(operation: () => Later<T>): Promise<T> {
    for (const slot of [...this.#held.keys()]) await this.pass(slot, () => undefined);
    return operation();
  }

  /** Holds the slot from now on, if it is free; the answer lets go of it, and is called once. */
  holdIfFree(slot: number): (() => void) | undefined {
    if (this.#held.has(slot)) return undefined;
    this.#held.set(slot, new Fifo());
    return () => this.#release(slot);
  }

  /** Holds these slots until what `body` returns has settled. */
  async hold<T>(slots: readonly number[], body: () => Later<T>): Promise<T> {
    const wanted = [...new Set(slots)].sort((a, b) => a - b);
    for (const slot of wanted) {
      const taken = this.#take(slot);
      if (isLater(taken)) await taken;
    }
    try {
      return await body();
    } finally {
      for (const slot of wanted) this.#release(slot);
    }
  }

  #take(slot: number): Later<void> {
    const waiting = this.#held.get(slot);
    if (waiting === undefined) {
      this.#held.set(slot, new Fifo());
      return undefined;
    }
    const turn = new Deferred<void>();
    waiting.push(() => {
      turn.settle();
      return true;
    });
    return turn;
  }

  /** Runs the waiting turns of the slot until one of them holds it. */
  #release(slot: number): void {
    const waiting = this.#held.get(slot);
    for (let turn = waiting?.shift(); turn !== undefined; turn = waiting?.shift()) {
      if (turn()) return;
    }
    this.#held.delete(slot);
  }
}
