/**
 * Tracks the rows known to be corrupt and counts each once. When a corrupt row is overwritten, it
 * must be subtracted from the store's totals, but the writer cannot decode it. Its raw bytes are
 * therefore saved from the read that precedes every update. Rows found by a scan or cursor are only
 * counted, because they may be gone by the time of the write.
 */
import { emptyBytes, mapKey } from '../../base/bytes.ts';
import type { StoreChange } from './batch-row.ts';

/** Maximum number of corrupt keys to remember. Beyond this, a row may be counted more than once. */
const maxNames = 10_000;
/**
 * Maximum number of corrupt rows saved until they are overwritten. The oldest are evicted first.
 */
const maxRows = 1000;

export class CorruptRows {
  readonly #names = new Set<string>();
  readonly #rows = new Map<string, Buffer>();
  count = 0;

  /** Returns true if the row was not known to be corrupt. */
  add(key: Buffer): boolean {
    const name = mapKey(key);
    if (this.#names.has(name)) return false;
    this.count += 1;
    const isTracked = this.#names.size < maxNames;
    if (isTracked) this.#names.add(name);
    return isTracked;
  }

  /**
   * Saves the raw bytes of a corrupt row. `row` is empty if the engine itself could not read it.
   */
  saveRow(key: Buffer, row: Buffer): void {
    const name = mapKey(key);
    this.#rows.delete(name);
    this.#rows.set(name, row);
    if (this.#rows.size <= maxRows) return;
    for (const oldest of this.#rows.keys()) {
      this.#rows.delete(oldest);
      break;
    }
  }

  /** Returns the corrupt bytes last read for this key, or an empty buffer. */
  savedRow(key: Buffer): Buffer {
    return this.#rows.get(mapKey(key)) ?? emptyBytes;
  }

  /** Fills in `previous` for changes that overwrite a saved corrupt row. */
  withPreviousRows(changes: readonly StoreChange[]): readonly StoreChange[] {
    if (this.#rows.size === 0) return changes;
    return changes.map((change) => {
      const name = mapKey(change.key);
      const previous = this.#rows.get(name);
      if (previous === undefined) return change;
      this.#rows.delete(name);
      const needsPrevious = change.previous === undefined && previous.length > 0;
      return needsPrevious ? { ...change, previous } : change;
    });
  }
}
