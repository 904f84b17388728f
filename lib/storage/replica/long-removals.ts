/**
 * Keys with so many dead elements that removing their rows takes seconds. They are worked off one
 * after the other, in the pauses that clients leave. Where elements die faster than that, the work
 * stops giving way, or the disk would fill up.
 */
import { StoreError } from '../../base/errors.ts';
import type { Background } from '../../base/runtime/admission-controller.ts';
import { lastingPlace, type Place } from '../records/place.ts';

/** With more keys in line the work goes on at full speed. */
const pacedMax = 2;

/** Removes rows of a key for as long as `goesOn`, which it asks between its steps, is true. */
export type Remove = (head: Place, goesOn: () => Promise<boolean>) => Promise<void>;

export class LongRemovals {
  readonly #background: Background;
  readonly #remove: Remove;
  /** By the ids of the keys. */
  readonly #waiting = new Map<string, Place>();
  /** The id of the key whose rows are being removed. */
  #current: string | undefined;
  #running: Promise<void> | undefined;
  #isStopped = false;

  constructor(background: Background, remove: Remove) {
    this.#background = background;
    this.#remove = remove;
  }

  has({ id }: Place): boolean {
    return id === this.#current || this.#waiting.has(id);
  }

  /** A key whose removal is under way has another one afterwards: more elements have died. */
  add(head: Place): void {
    if (this.#isStopped) return;
    this.#waiting.set(head.id, lastingPlace(head));
    this.#running ??= this.#removeAll();
  }

  /** Settles when nothing is under way. The check after the next start finds what is left. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#waiting.clear();
    await this.#running;
  }

  async #removeAll(): Promise<void> {
    for (const [id, head] of this.#waiting) {
      this.#waiting.delete(id);
      this.#current = id;
      try {
        await this.#remove(head, () => this.#goesOn(id));
      } catch (error) {
        // The rows go when the key is forgotten.
        if (!(error instanceof StoreError)) throw error;
      }
    }
    this.#current = undefined;
    this.#running = undefined;
  }

  async #goesOn(id: string): Promise<boolean> {
    const isBehind = this.#waiting.size > pacedMax || this.#waiting.has(id);
    if (!isBehind) await this.#background.slice();
    return !this.#isStopped;
  }
}
