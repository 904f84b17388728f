/**
 * Copies a collection's elements for use under another key. The copy runs incrementally while the
 * source keeps changing, and tracks which elements changed in the meantime.
 */
import type { CrateWriter } from './crates.ts';
import { changedMax, type Elements } from './elements.ts';
import type { Order } from './ordering.ts';

const stepElements = 250;

/**
 * Adds elements to the destination collection and encodes them into chunks, yielding periodically.
 */
export function* crated(
  elements: Iterable<readonly [name: string, value: string]>,
  { into, crates, order }: Destination,
): Generator<void> {
  let count = 0;
  for (const [name, value] of elements) {
    into.set(name, value);
    count += 1;
    if (count % stepElements === 0) yield;
  }
  // Encode in a second pass, because the input may contain duplicate names.
  for (const { name, value } of into) {
    crates.add(name, value);
    count += 1;
    if (count % stepElements === 0) yield;
  }
  crates.end();
  if (order !== undefined) yield* into.rank(order);
}

export interface Destination {
  readonly into: Elements;
  readonly crates: CrateWriter;
  /** A sort order whose index should be built in advance. */
  readonly order: Order | undefined;
}

export class ElementsCopy {
  readonly destination: Destination;
  readonly #source: Elements;
  readonly #changed = new Set<string>();

  constructor(source: Elements, destination: Destination) {
    this.#source = source;
    this.destination = destination;
  }

  *make(): Generator<void> {
    const source = this.#source;
    const { into, crates, order } = this.destination;
    source.watch(this.#changed);
    let from = 0;
    do {
      const { next, page } = source.page(from, stepElements);
      for (const { name, value } of page) {
        crates.add(name, value);
        into.add(name, value);
      }
      from = next;
      yield;
    } while (from > 0);
    crates.end();
    if (order !== undefined) yield* into.rank(order);
  }

  /**
   * Returns the names added, changed or removed since the copy started. Returns undefined if the
   * copy is unusable because the source was replaced or changed too much.
   */
  changedIn(source: Elements): ReadonlySet<string> | undefined {
    const isUseless = source !== this.#source || this.#changed.size > changedMax;
    return isUseless ? undefined : this.#changed;
  }

  /** Stops tracking changes. Call this only when the copy will not be reused. */
  end(): void {
    this.#source.unwatch(this.#changed);
  }
}
