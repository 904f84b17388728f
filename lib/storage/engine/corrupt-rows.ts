/**
 * The rows known to be corrupt. Each is counted once. When one is replaced, the sums must forget
 * the old row, which its writer cannot decode. So the row is kept as it is on the disk, from the
 * read that precedes each change of a key. Rows found by a scan or a cursor are only counted,
 * because they may be gone by then.
 */
import { emptyBytes, mapKey } from '../../base/bytes.ts';
import type { Change } from './batch-row.ts';

/** If there are more, some are counted twice. */
const namesMax = 10_000;
/** How many rows are kept for their replacement; the oldest are forgotten. */
const rowsMax = 1000;

export class CorruptRows {
  readonly #names = new Set<string>();
  readonly #rows = new Map<string, Buffer>();
  count = 0;

  /** Returns true if the row was not known to be corrupt. */
  note(key: Buffer): boolean {
    const name = mapKey(key);
    if (this.#names.has(name)) return false;
    this.count += 1;
    const isKept = this.#names.size < namesMax;
    if (isKept) this.#names.add(name);
    return isKept;
  }

  /** Keeps the corrupt row that a read has found; empty if the engine itself cannot read it. */
  wasRead(key: Buffer, row: Buffer): void {
    const name = mapKey(key);
    this.#rows.delete(name);
    this.#rows.set(name, row);
    if (this.#rows.size <= rowsMax) return;
    for (const oldest of this.#rows.keys()) {
      this.#rows.delete(oldest);
      break;
    }
  }

  /** The row that the latest read has found. */
  rowOf(key: Buffer): Buffer {
    return this.#rows.get(mapKey(key)) ?? emptyBytes;
  }

  /** Adds to the changes the corrupt rows that they replace, as far as known. */
  complete(changes: readonly Change[]): readonly Change[] {
    if (this.#rows.size === 0) return changes;
    return changes.map((change) => {
      const name = mapKey(change.key);
      const previous = this.#rows.get(name);
      if (previous === undefined) return change;
      this.#rows.delete(name);
      const helps = change.previous === undefined && previous.length > 0;
      return helps ? { ...change, previous } : change;
    });
  }
}
