/**
 * Copies a collection's elements for use under another key. The copy runs incrementally while the
 * source keeps changing, and tracks which elements changed in the meantime.
 */
import type { ChunkWriter } from './chunks.ts';
import { type Elements, maxTrackedChanges } from './elements.ts';
import type { ElementOrder } from './ordering.ts';

const elementsPerStep = 250;

/**
 * Adds elements to the destination collection and encodes them into chunks, yielding periodically.
 */
export function* buildChunkedCollection(
  elements: Iterable<readonly [name: string, value: string]>,
  { into, chunks, order }: CopyDestination,
): Generator<void> {
  let count = 0;
  for (const [name, value] of elements) {
    into.set(name, value);
    count += 1;
    if (count % elementsPerStep === 0) yield;
  }
  // Encode in a second pass, because the input may contain duplicate names.
  for (const { name, value } of into) {
    chunks.add(name, value);
    count += 1;
    if (count % elementsPerStep === 0) yield;
  }
  chunks.end();
  if (order !== undefined) yield* into.buildIndex(order);
}

export interface CopyDestination {
  readonly into: Elements;
  readonly chunks: ChunkWriter;
  /** A sort order whose index should be built in advance. */
  readonly order: ElementOrder | undefined;
}

export class ElementsCopy {
  readonly destination: CopyDestination;
  readonly #source: Elements;
  readonly #changed = new Set<string>();

  constructor(source: Elements, destination: CopyDestination) {
    this.#source = source;
    this.destination = destination;
  }

  *run(): Generator<void> {
    const source = this.#source;
    const { into, chunks, order } = this.destination;
    source.watch(this.#changed);
    let from = 0;
    do {
      const { next, page } = source.page(from, elementsPerStep);
      for (const { name, value } of page) {
        chunks.add(name, value);
        into.add(name, value);
      }
      from = next;
      yield;
    } while (from > 0);
    chunks.end();
    if (order !== undefined) yield* into.buildIndex(order);
  }

  /**
   * Returns the names added, changed or removed since the copy started. Returns undefined if the
   * copy is unusable because the source was replaced or changed too much.
   */
  changedNames(source: Elements): ReadonlySet<string> | undefined {
    const isUnusable = source !== this.#source || this.#changed.size > maxTrackedChanges;
    return isUnusable ? undefined : this.#changed;
  }

  /** Stops tracking changes. Call this only when the copy will not be reused. */
  end(): void {
    this.#source.unwatch(this.#changed);
  }
}
