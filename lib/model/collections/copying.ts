/**
 * A copy of the elements of a key for another one. It is made in short steps, while the elements go
 * on changing: which ones have changed since is known in the end.
 */
import type { CrateWriter } from './crates.ts';
import { changedMax, type Elements } from './elements.ts';
import type { Order } from './ordering.ts';

const stepElements = 250;

/** Takes new elements into memory and into crates, in short steps. */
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
  // Only now: a name may have come twice.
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
  /** One that is going to be needed. */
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

  /** The names of those that have come, changed or gone; undefined: the copy is of no use. */
  changedIn(source: Elements): ReadonlySet<string> | undefined {
    const isUseless = source !== this.#source || this.#changed.size > changedMax;
    return isUseless ? undefined : this.#changed;
  }

  /** Notes no more changes. Call it only when the copy is not going to be taken over again. */
  end(): void {
    this.#source.unwatch(this.#changed);
  }
}
