/**
 * A command that cannot answer in the turn (KEYS, SCAN) makes a script run again, with a new time
 * limit each time. One that works its way through a database may take that long; one that keeps
 * asking is in an endless loop, and has the time of one run for all of them together.
 */
import { mapKey } from '../../base/bytes.ts';
import { hashable } from '../../base/hashable.ts';

/** A SCAN over millions of keys needs fewer. */
const waitsMax = 1000;
const repeatsMax = 10;

export class ScriptWaits {
  /** When the first run began that had to wait. */
  readonly sinceMs: number;
  readonly #requests = new Set<string>();
  #count = 0;

  constructor(sinceMs: number) {
    this.sinceMs = sinceMs;
  }

  add(request: readonly Buffer[]): void {
    this.#count += 1;
    if (this.#count <= waitsMax) this.#requests.add(hashable(request.map(mapKey).join(' ')));
  }

  get seemEndless(): boolean {
    return this.#count - this.#requests.size > repeatsMax;
  }
}
