/**
 * Copies a collection's elements for use under another key. The copy runs incrementally while the
 * source keeps changing, and tracks which elements changed in the meantime.
 */

import { BulkInsert } from './bulk-insert.ts';
import type { ChunkWriter } from './chunks.ts';
import { type Elements, maxTrackedChanges } from './elements.ts';
import { noSelection, type Selection, unselectedBatches } from './selection.ts';

const elementsPerStep = 250;

/**
 * Adds elements to the destination collection and encodes them into chunks, yielding periodically.
 */
export function* buildChunkedCollection(
  elements: Iterable<readonly [name: string, value: string]>,
  destination: CopyDestination,
): Generator<void> {
  const { into, attach } = destination;
  const bulk = new BulkInsert(into);
  let count = 0;
  for (const [name, value] of elements) {
    bulk.add(name, value);
    count += 1;
    if (count % elementsPerStep !== 0) continue;
    attach();
    yield;
    if (bulk.isFull) yield* bulk.flush();
  }
  yield* bulk.flush();
  // Encode in a second pass, because the input may contain duplicate names.
  yield* encodeChunks(destination);
}

/** Encodes all elements of the destination, yielding periodically. */
export function* encodeChunks({ into, chunks }: CopyDestination): Generator<void> {
  let count = 0;
  for (const { name, value } of into) {
    chunks.add(name, value);
    count += 1;
    if (count % elementsPerStep === 0) yield;
  }
  chunks.end();
}

export interface CopyDestination {
  readonly into: Elements;
  readonly chunks: ChunkWriter;
  /** Lets the pages of `into` go to disk, once it has any. */
  attach(): void;
  /** Returns a promise if reading a page would fail now, which would void the copy. */
  whenReadable(): PromiseLike<void> | undefined;
  /** Returns a promise if too many pages await their write. */
  whenWritten(): PromiseLike<void> | undefined;
}

export class ElementsCopy {
  readonly destination: CopyDestination;
  readonly #source: Elements;
  readonly #skipped: Selection;
  readonly #changed = new Set<string>();

  constructor(source: Elements, destination: CopyDestination, skipped: Selection = noSelection) {
    this.#skipped = skipped;
    this.#source = source;
    this.destination = destination;
  }

  *run(): Generator<void> {
    const source = this.#source;
    const { into, chunks, attach } = this.destination;
    const bulk = new BulkInsert(into);
    source.watch(this.#changed);
    for (const elements of unselectedBatches(source, this.#skipped)) {
      for (const { name, value } of elements) {
        chunks.add(name, value);
        bulk.add(name, value);
      }
      attach();
      yield;
      if (bulk.isFull) yield* bulk.flush();
    }
    chunks.end();
    yield* bulk.flush();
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
