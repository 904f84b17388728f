/**
 * Collects the elements that a load reads from rows. Rows are sorted by name, but most indexes are not, so
 * inserting them one by one would read and write a page for each once the index outgrows the cache.
 */

import { BulkInsert } from '../../../model/collections/bulk-insert.ts';
import type { Elements } from '../../../model/collections/elements.ts';

/** The estimated memory overhead of a deferred removal, excluding the element's name. */
const removalBytes = 100;

/** Callers must pass each element name at most once, to either `add` or `remove`. */
export class RowBuffer {
  readonly #maxBytes: number;
  readonly #inserts = new Map<Elements, BulkInsert>();
  #removals: (readonly [from: Elements, name: string])[] = [];
  #removalBytes = 0;

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
  }

  /** Zero if all changes have been applied. */
  get bytes(): number {
    let bytes = this.#removalBytes;
    for (const insert of this.#inserts.values()) bytes += insert.bytes;
    return bytes;
  }

  get isFull(): boolean {
    return this.bytes > this.#maxBytes;
  }

  add(into: Elements, name: string, value: string): void {
    this.#inserts.getOrInsertComputed(into, createInsert).add(name, value);
  }

  /**
   * Applies a tombstone to an element from a pack. While inserts are buffered, the removal is deferred until
   * `flush`, because the element may be in the buffer and would otherwise be inserted again.
   */
  remove(from: Elements, name: string): void {
    const isBuffering = (this.#inserts.get(from)?.bytes ?? 0) > 0;
    if (isBuffering) {
      this.#removals.push([from, name]);
      this.#removalBytes += removalBytes + name.length;
    } else from.remove(name);
  }

  /** Applies the buffered changes, yielding periodically. */
  *flush(): Generator<void> {
    for (const insert of this.#inserts.values()) yield* insert.flush();
    for (const [from, name] of this.#removals) {
      from.remove(name);
      yield;
    }
    this.#removals = [];
    this.#removalBytes = 0;
  }
}

function createInsert(into: Elements): BulkInsert {
  return new BulkInsert(into);
}
